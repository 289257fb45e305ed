// kafkajs, as programs.py describes it.

const { Kafka, CompressionTypes, logLevel } = require("kafkajs");

const [brokers, topic, groupId] = process.argv.slice(2);
const kafka = new Kafka({ brokers: brokers.split(","), logLevel: logLevel.NOTHING });

async function consume() {
  const consumer = kafka.consumer({ groupId });
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => console.log(`${message.key}|${message.value}`) });
}

async function produce() {
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  let rest = "";
  for await (const chunk of process.stdin) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop();
    const messages = lines.map((line) => line.split("|")).map(([key, value]) => ({ key, value }));
    await producer.send({ topic, compression: CompressionTypes.GZIP, messages });
  }
  await producer.disconnect();
}

groupId ? consume() : produce();
