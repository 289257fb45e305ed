// A consume-transform-produce loop with kafka-clients, as test_exactly_once.py describes it.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

class CopyJava {
    public static void main(String[] arguments) throws InterruptedException {
        Map<String, Object> producerConfig = Map.of("bootstrap.servers", arguments[0], "transactional.id", "copy");
        Map<String, Object> consumerConfig = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", "copy",
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false,
                "isolation.level", "read_committed",
                "max.poll.records", 20,
                "session.timeout.ms", 6000,
                "heartbeat.interval.ms", 500);
        var producer = new KafkaProducer<>(producerConfig, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        var consumer = new KafkaConsumer<>(consumerConfig, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("input"));
        while (true) {
            var records = consumer.poll(Duration.ofSeconds(1));
            if (records.isEmpty()) {
                continue;
            }
            var offsets = new HashMap<TopicPartition, OffsetAndMetadata>();
            producer.beginTransaction();
            for (var record : records) {
                producer.send(new ProducerRecord<>("output", record.partition(), record.key(), record.value()));
                offsets.put(new TopicPartition("input", record.partition()), new OffsetAndMetadata(record.offset() + 1));
                if (record.value().equals(arguments[1])) {
                    Thread.sleep(Long.MAX_VALUE);
                }
            }
            producer.sendOffsetsToTransaction(offsets, consumer.groupMetadata());
            producer.commitTransaction();
        }
    }
}
