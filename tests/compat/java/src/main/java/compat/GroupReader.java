package compat;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.Map;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * A group member that commits automatically: GroupReader BOOTSTRAP GROUP PROTOCOL TOPIC... It prints "assign" for each
 * assignment and "poll PARTITION OFFSET VALUE" for each record. It leaves the group when it gets input.
 */
public final class GroupReader implements ConsumerRebalanceListener {
    private GroupReader() {}

    public static void main(String[] arguments) throws Exception {
        Map<String, Object> settings = Map.of(
                "bootstrap.servers", arguments[0], "group.id", arguments[1], "group.protocol", arguments[2],
                "auto.offset.reset", "earliest", "auto.commit.interval.ms", 500, "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(Arrays.asList(arguments).subList(3, arguments.length), new GroupReader());
            while (System.in.available() == 0) {
                for (var one : consumer.poll(Duration.ofMillis(100))) {
                    System.out.println("poll " + one.topic() + "-" + one.partition() + " " + one.offset() + " " + one.value());
                }
            }
        }
    }

    @Override
    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        System.out.println("assign");
    }

    @Override
    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {}
}
