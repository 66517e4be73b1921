package compat;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.JsonNode;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericData;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Writes or reads records with Flink's format avro-confluent: AvroRecords write|read JOB-AS-JSON PROPERTIES. */
public final class AvroRecords {
    private final JsonNode job;
    private final Properties kafka = new Properties();
    private final String topic;
    private final String url;
    private final Schema schema;
    private final Map<String, String> registry;

    private AvroRecords(JsonNode job, Path properties) throws Exception {
        this.job = job;
        try (var file = Files.newBufferedReader(properties)) {
            kafka.load(file);
        }
        topic = job.get("topic").asText();
        url = job.get("registry").asText();
        schema = new Schema.Parser().parse(job.get("schema").asText());
        JsonNode login = job.get("login");
        registry = Map.of(
                "basic.auth.credentials.source", "USER_INFO",
                "basic.auth.user.info", login.get("user").asText() + ":" + login.get("secret").asText(),
                "schema.registry.ssl.truststore.type", "PEM",
                "schema.registry.ssl.truststore.location", login.get("authority").asText());
    }

    public static void main(String[] arguments) throws Exception {
        var records = new AvroRecords(new ObjectMapper().readTree(arguments[1]), Path.of(arguments[2]));
        if (arguments[0].equals("write")) {
            records.write();
        } else {
            records.read();
        }
    }

    private void write() throws Exception {
        var format = ConfluentRegistryAvroSerializationSchema.forGeneric(topic + "-value", schema, url, registry);
        try (var producer = new KafkaProducer<>(kafka, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (JsonNode value : job.get("values")) {
                var order = new GenericData.Record(schema);
                order.put("id", value.get("id").asInt());
                order.put("item", value.get("item").asText());
                producer.send(new ProducerRecord<>(topic, format.serialize(order))).get();
            }
        }
    }

    private void read() throws Exception {
        var format = ConfluentRegistryAvroDeserializationSchema.forGeneric(schema, url, registry);
        try (var consumer = new KafkaConsumer<>(kafka, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = List.of(new TopicPartition(topic, 0));
            consumer.assign(partitions);
            consumer.seekToBeginning(partitions);
            for (int read = 0; read < job.get("count").asInt(); ) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    // The charset of System.out depends on the locale.
                    System.out.writeBytes((format.deserialize(record.value()) + "\n").getBytes("UTF-8"));
                    read++;
                }
            }
        }
        System.out.flush();
    }
}
