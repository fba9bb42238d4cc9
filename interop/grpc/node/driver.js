// Calls the official Node.js client as grpcdriver_test.go describes.
const { createInterface } = require('node:readline');
const { inspect } = require('node:util');
const { ConsumeResult, Producer, PushConsumer, SimpleConsumer } = require('rocketmq-client-nodejs');

const COMMIT = 1, ROLLBACK = 2; // the package does not export TransactionResolution
const clients = new Map();
const received = new Map(); // by client and message ID

function reply(id, fields) {
  console.log(JSON.stringify({ id, ...fields }));
}

function toJSON(m) {
  if (m.corrupted) throw new Error(`the client rejects the digest of ${m.messageId}`);
  return {
    id: m.messageId, topic: m.topic, body: m.body.toString('base64'), tag: m.tag, keys: m.keys,
    properties: Object.fromEntries(m.properties), group: m.messageGroup, attempt: m.deliveryAttempt,
  };
}

function fromJSON({ topic, body, tag, keys, properties, group, deliverAt, priority }) {
  return {
    topic, tag, keys, priority, body: Buffer.from(body, 'base64'), properties: new Map(Object.entries(properties)),
    messageGroup: group, deliveryTimestamp: deliverAt && new Date(deliverAt),
  };
}

function reporter(client) {
  return {
    consume(m) {
      reply(client, { messages: [toJSON(m)] });
      return m.deliveryAttempt <= Number(m.properties.get('fail') ?? 0) ? ConsumeResult.FAILURE : ConsumeResult.SUCCESS;
    },
    async check(m) {
      reply(client, { messages: [toJSON(m)] });
      return m.properties.get('check') === 'commit' ? COMMIT : ROLLBACK;
    },
  };
}

async function start(Client, r, options) {
  // Node.js refuses an IP address as the server name of TLS.
  const endpoints = r.tls ? r.endpoints.replace('127.0.0.1', 'localhost') : r.endpoints;
  const client = new Client({
    endpoints, namespace: '', sslEnabled: r.tls, requestTimeout: 30_000,
    sessionCredentials: r.user && { accessKey: r.user, accessSecret: r.password }, ...options,
  });
  await client.startup();
  clients.set(r.client, client);
}

const subscription = r => ({ consumerGroup: r.group, subscriptions: new Map([[r.topic, r.filter]]) });

const ops = {
  producer: r => start(Producer, r, { topic: r.topic, checker: reporter(r.client) }),
  push: r => start(PushConsumer, r, { ...subscription(r), messageListener: reporter(r.client) }),
  simple: r => start(SimpleConsumer, r, { ...subscription(r), awaitDuration: 1000 }),
  async send(r, producer) {
    const transaction = r.transaction && producer.beginTransaction();
    const receipt = await producer.send(fromJSON(r.message), transaction);
    if (r.transaction === 'commit') await transaction.commit();
    if (r.transaction === 'rollback') await transaction.rollback();
    return { messageId: receipt.messageId, handle: receipt.recallHandle };
  },
  recall: async (r, producer) => ({ messageId: (await producer.recallMessage(r.topic, r.handle)).messageId }),
  async receive(r, consumer) {
    const messages = await consumer.receive(16, r.invisible);
    for (const m of messages) received.set(`${r.client} ${m.messageId}`, m);
    return { messages: messages.map(toJSON) };
  },
  ack: (r, consumer) => consumer.ack(received.get(`${r.client} ${r.messageId}`)),
  change: (r, consumer) => consumer.changeInvisibleDuration(received.get(`${r.client} ${r.messageId}`), r.invisible),
  close: (_, client) => client.shutdown(),
};

createInterface({ input: process.stdin }).on('close', process.exit).on('line', async line => {
  const r = JSON.parse(line);
  try {
    reply(r.id, await ops[r.op](r, clients.get(r.client)));
  } catch (err) {
    reply(r.id, { error: inspect(err) });
  }
});
