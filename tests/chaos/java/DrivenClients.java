import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs an idempotent producer, a transactional producer and a consumer until the standard input is closed. Each line of the
 * input is "send", "commit" or "abort", followed by records as partition:id:value. Each line of the output is an event.
 *
 * <p>Arguments: the name of the topic, the group and the transactional id; the group protocol; settings as key=value.
 */
public final class DrivenClients {
    private static final Map<String, Object> SETTINGS = new HashMap<>(Map.of("reconnect.backoff.max.ms", 500));
    private static final BlockingQueue<String[]> TRANSACTIONS = new LinkedBlockingQueue<>();
    private static String name;

    public static void main(String[] arguments) throws Exception {
        name = arguments[0];
        for (String setting : List.of(arguments).subList(2, arguments.length)) {
            SETTINGS.put(setting.split("=", 2)[0], setting.split("=", 2)[1]);
        }
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        new Thread(() -> consume(arguments[1])).start();
        new Thread(DrivenClients::transact).start();
        var producer = producer(Map.of("delivery.timeout.ms", Integer.MAX_VALUE));
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            if (words[0].equals("send")) {
                send(producer, words);
            } else {
                TRANSACTIONS.add(words);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static Map<String, Object> settings(Map<String, Object> own) {
        var all = new HashMap<>(SETTINGS);
        all.putAll(own);
        return all;
    }

    private static KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    private static void send(KafkaProducer<String, String> producer, String[] words) {
        for (String word : List.of(words).subList(1, words.length)) {
            String[] fields = word.split(":");
            var record = new ProducerRecord<>(name, Integer.valueOf(fields[0]), "java", fields[2]);
            record.headers().add("id", fields[1].getBytes());
            producer.send(record, (metadata, error) -> {
                if (error == null) {
                    System.out.println("acknowledged " + fields[1] + " " + metadata.offset());
                } else {
                    System.err.println("record " + fields[1] + ": " + error);
                }
            });
        }
    }

    /** After an error, a new producer takes over, which aborts the open transaction. */
    private static void transact() {
        KafkaProducer<String, String> producer = null;
        while (true) {
            try {
                String[] words = TRANSACTIONS.take();
                if (producer == null) {
                    producer = producer(Map.of("transactional.id", name, "transaction.timeout.ms", 20_000));
                    producer.initTransactions();
                }
                producer.beginTransaction();
                send(producer, words);
                if (words[0].equals("commit")) {
                    producer.commitTransaction();
                } else {
                    producer.flush();
                    producer.abortTransaction();
                }
                System.out.println("transaction ended");
            } catch (KafkaException | IllegalStateException | InterruptedException error) {
                error.printStackTrace();
                if (producer != null) {
                    producer.close(Duration.ZERO);
                }
                producer = null;
                System.out.println("transaction failed");
            }
        }
    }

    private static void consume(String protocol) {
        var config = settings(Map.of(
            "group.id", name, "group.protocol", protocol, "enable.auto.commit", false, "auto.offset.reset", "earliest",
            "isolation.level", "read_committed"));
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(name));
        while (true) {
            Map<TopicPartition, OffsetAndMetadata> offsets = new HashMap<>();
            for (var record : consumer.poll(Duration.ofMillis(300))) {
                String id = new String(record.headers().lastHeader("id").value());
                System.out.println("read " + record.partition() + " " + record.offset() + " " + id);
                offsets.put(new TopicPartition(name, record.partition()), new OffsetAndMetadata(record.offset() + 1));
            }
            long now = System.currentTimeMillis();
            offsets.forEach((key, value) -> System.out.println("committing " + key.partition() + " " + value.offset() + " " + now));
            try {
                consumer.commitSync(offsets);
                offsets.keySet().forEach(key -> System.out.println("committed " + key.partition()));
            } catch (KafkaException error) {
                error.printStackTrace();
            }
        }
    }
}
