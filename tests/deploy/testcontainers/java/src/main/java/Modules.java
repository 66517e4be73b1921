import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.containers.Network;
import org.testcontainers.containers.wait.strategy.Wait;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image with each of the three Kafka containers of Testcontainers for Java. */
public final class Modules {
    private static final DockerImageName IMAGE = DockerImageName.parse(System.getenv("STROM_IMAGE"));
    private static final DockerImageName APACHE = IMAGE.asCompatibleSubstituteFor("apache/kafka");
    private static final DockerImageName CONFLUENT = IMAGE.asCompatibleSubstituteFor("confluentinc/cp-kafka");

    private Modules() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        try (var kafka = new KafkaContainer(APACHE)) {
            kafka.start();
            roundTrip("KafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new ConfluentKafkaContainer(CONFLUENT)) {
            kafka.start();
            roundTrip("ConfluentKafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(CONFLUENT)) {
            kafka.start();
            roundTrip("the deprecated KafkaContainer", kafka.getBootstrapServers());
        }
        try (var network = Network.newNetwork();
                var kafka = new KafkaContainer(APACHE).withNetwork(network).withListener("kafka:19092");
                var client = new GenericContainer<>(IMAGE).withNetwork(network).withCommand("sleep", "600")
                        .waitingFor(Wait.forSuccessfulCommand("true"))) {
            kafka.start();
            client.start();
            roundTrip("with a listener for other containers", kafka.getBootstrapServers());
            var read = client.execInContainer("strom", "consume", "orders", "--from-beginning", "-e", "-b", "kafka:19092");
            check(read.getStdout().equals("one\n"), "another container read " + read);
        }
    }

    /** Writes a record in a transaction, and reads it in a group. */
    private static void roundTrip(String what, String servers) {
        Map<String, Object> writing = Map.of("bootstrap.servers", servers, "transactional.id", "writer");
        try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
            producer.initTransactions();
            producer.beginTransaction();
            producer.send(new ProducerRecord<>("orders", "one"));
            producer.commitTransaction();
        }
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", "readers",
                "auto.offset.reset", "earliest", "isolation.level", "read_committed");
        try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("orders"));
            var records = consumer.poll(Duration.ofSeconds(60));
            check(records.count() == 1 && records.iterator().next().value().equals("one"), what + ": the record is missing");
            consumer.commitSync();
        }
        System.out.println("testcontainers: Java, " + what + ": ok");
    }

    private static void check(boolean condition, String message) {
        if (!condition) {
            throw new AssertionError(message);
        }
    }
}
