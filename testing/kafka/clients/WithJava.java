// kafka-clients, as programs.py describes it.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

class WithJava {
    public static void main(String[] arguments) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[0]));
        if (arguments.length > 2) {
            config.putAll(Map.of("group.id", arguments[2], "auto.offset.reset", "earliest", "isolation.level", "read_committed"));
            var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
            consumer.subscribe(List.of(arguments[1]));
            while (true) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println(record.key() + "|" + record.value()));
            }
        }
        config.put("compression.type", "snappy");
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
                var parts = lines.nextLine().split("\\|");
                producer.send(new ProducerRecord<>(arguments[1], parts[0], parts[1]));
            }
        }
    }
}
