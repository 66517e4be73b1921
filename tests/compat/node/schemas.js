// Writes or reads records with Confluent's serializers and kafkajs: schemas.js write|read JOB-AS-JSON.
'use strict'

const fs = require('node:fs')
const https = require('node:https')
const protobuf = require('@bufbuild/protobuf')
const { FileDescriptorProtoSchema } = require('@bufbuild/protobuf/wkt')
const sr = require('@confluentinc/schemaregistry')
const { Kafka, Partitioners, logLevel } = require('kafkajs')

const [action, job] = [process.argv[2], JSON.parse(process.argv[3])]
const { login, topic } = job
const ssl = { ca: [fs.readFileSync(login.authority)] }
const sasl = { mechanism: login.mechanism.toLowerCase(), username: login.user, password: login.secret }
const kafka = new Kafka({ brokers: [login.bootstrap], ssl, sasl, logLevel: logLevel.NOTHING })
const registry = new sr.SchemaRegistryClient({
  baseURLs: [job.registry],
  basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${login.user}:${login.secret}` },
  createAxiosDefaults: { httpsAgent: new https.Agent(ssl), proxy: false },
  maxRetries: 0,
})
const DESERIALIZERS = { AVRO: sr.AvroDeserializer, JSON: sr.JsonDeserializer, PROTOBUF: sr.ProtobufDeserializer }

// Returns a function that serializes a value, and can add to its headers.
async function serializer() {
  const settings = job.guidInHeader ? { schemaIdSerializer: sr.HeaderSchemaIdSerializer } : {}
  if (job.type === 'PROTOBUF') {
    const file = protobuf.fromBinary(FileDescriptorProtoSchema, Buffer.from(job.descriptor, 'base64'))
    const message = protobuf.createFileRegistry(file, () => undefined).getMessage(job.message)
    const serializer = new sr.ProtobufSerializer(registry, sr.SerdeType.VALUE, { ...settings, autoRegisterSchemas: true })
    serializer.registry.add(message)
    return (value, headers) => serializer.serialize(topic, protobuf.create(message, value), headers)
  }
  // These serializers would derive another schema from the value.
  await registry.register(`${topic}-value`, { schemaType: job.type, schema: JSON.stringify(JSON.parse(job.schema)) })
  const Serializer = job.type === 'AVRO' ? sr.AvroSerializer : sr.JsonSerializer
  const serializer = new Serializer(registry, sr.SerdeType.VALUE, { ...settings, useLatestVersion: true })
  return (value, headers) => serializer.serialize(topic, value, headers)
}

async function write() {
  const [serialize, messages] = [await serializer(), []]
  for (const value of job.values) {
    const headers = {}
    messages.push({ value: await serialize(value, headers), headers })
  }
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic, messages })
  await producer.disconnect()
}

async function read() {
  const [consumer, messages] = [kafka.consumer({ groupId: `${topic}-javascript`, maxWaitTimeInMs: 100 }), []]
  await consumer.connect()
  await consumer.subscribe({ topics: [topic], fromBeginning: true })
  await new Promise((resolve) => {
    consumer.run({ eachMessage: async ({ message }) => messages.push(message) === job.count && resolve() })
  })
  await consumer.disconnect()
  const deserializer = new DESERIALIZERS[job.type](registry, sr.SerdeType.VALUE, {})
  for (const { value, headers } of messages) {
    const { id, item } = await deserializer.deserialize(topic, value, headers)
    console.log(JSON.stringify({ id, item }))
  }
}

;(action === 'write' ? write() : read()).catch((error) => {
  console.error(String(error))
  process.exit(1)
})
