package compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Metric;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes numbered records with an idempotent producer, in very small batches: InvalidRecords PROPERTIES TOPIC
 * VALID-VALUE-IN-HEX COUNT NUMBER-OF-AN-INVALID-RECORD... Prints each error, and then the highest number of requests that
 * were in flight.
 */
public final class InvalidRecords {
    private InvalidRecords() {}

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        try (var file = Files.newBufferedReader(Path.of(arguments[0]))) {
            settings.load(file);
        }
        settings.put("enable.idempotence", "true");
        settings.put("batch.size", "1");
        byte[] valid = HexFormat.of().parseHex(arguments[2]);
        List<String> invalid = Arrays.asList(arguments).subList(4, arguments.length);
        int count = Integer.parseInt(arguments[3]);
        CountDownLatch pending = new CountDownLatch(count);
        int inFlightMax = 0;
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new ByteArraySerializer())) {
            Metric inFlight = producer.metrics().values().stream()
                    .filter(metric -> metric.metricName().name().equals("requests-in-flight"))
                    .findFirst()
                    .orElseThrow();
            for (int i = 0; i < count; i++) {
                String key = Integer.toString(i);
                byte[] value = invalid.contains(key) ? new byte[] {'{', '}'} : valid;
                producer.send(new ProducerRecord<>(arguments[1], key, value), (metadata, error) -> {
                    if (error != null) {
                        System.out.println(key + " " + error.getClass().getSimpleName() + " " + error.getMessage());
                    }
                    pending.countDown();
                });
            }
            while (!pending.await(1, TimeUnit.MILLISECONDS)) {
                inFlightMax = Math.max(inFlightMax, ((Number) inFlight.metricValue()).intValue());
            }
        }
        System.out.println(inFlightMax);
    }
}
