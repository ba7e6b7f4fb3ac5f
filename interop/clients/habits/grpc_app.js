// An application of Apache's gRPC client for Node.js. README.md describes its environment and output.
'use strict';
const { randomBytes } = require('node:crypto');
const { writeSync } = require('node:fs');
const { get } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { ConsumeResult, LitePushConsumerImpl, Producer, PushConsumer, SimpleConsumer } = require('rocketmq-client-nodejs');

const env = process.env;
const topics = env.TOPICS.split(',');
const count = Number(env.COUNT);
const invisible = env.INVISIBLE * 1000;
const options = { endpoints: env.ENDPOINT, namespace: '', requestTimeout: env.TIMEOUT * 1000 };
const consumerOptions = { ...options, consumerGroup: env.GROUP, subscriptions: new Map(topics.map(topic => [ topic, env.TAG ])) };
let stopping = false;

// The write is synchronous, so that a line also appears while the event loop is blocked.
const say = (event, rest = '') => writeSync(1, `${event} ${String(rest).replaceAll('\n', ' ')}\n`);

// persist repeats a call every second until it succeeds.
async function persist(call) {
  for (;;) {
    try {
      return await call();
    } catch (e) {
      say('error', e);
      await sleep(1000);
    }
  }
}

const connect = create => persist(async () => {
  const candidate = create();
  await candidate.startup();
  return candidate;
});

async function start(create) {
  const client = await connect(create);
  say('started');
  return client;
}

function onStop(action) {
  process.on('SIGTERM', async () => {
    stopping = true;
    await action();
    process.exit(0);
  });
}

const words = text => text.split(' ').filter(Boolean);

const callService = name => new Promise((resolve, reject) =>
  get(env.SERVICE + name, { agent: false }, response => resolve(response.resume().statusCode === 200)).on('error', reject));

// work runs the job of a message, and returns its name if it has succeeded.
async function work(message, extend) {
  const [ name, millis ] = message.body.toString().split(' ');
  say('got', name);
  if (env.SERVICE) return await callService(name) ? name : undefined;
  if (extend) {
    for (let worked = 0; worked < millis; worked += env.EXTEND * 1000) {
      await sleep(env.EXTEND * 1000);
      await extend();
    }
  } else if (env.SYNC === '1') {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, Number(millis));
  } else {
    await sleep(Number(millis));
  }
  return name.startsWith('bad') ? undefined : name;
}

async function receive(consumer) {
  while (!stopping) {
    try {
      for (const message of await consumer.receive(Number(env.BATCH), invisible)) {
        const name = await work(message, env.EXTEND !== '0' && (() => consumer.changeInvisibleDuration(message, invisible)));
        if (name) {
          await consumer.ack(message);
          say('done', name);
        } else if (env.ON_FAILURE === 'stop') {
          break;
        }
      }
    } catch (e) {
      say('error', e);
      await sleep(1000);
    }
  }
}

async function consume(message) {
  const name = await work(message);
  if (!name) return ConsumeResult.FAILURE;
  say('done', name);
  return ConsumeResult.SUCCESS;
}

const startProducer = () => start(() => new Producer({ ...options, topics }));

async function sendOne(producer, n) {
  await producer.send({ topic: topics[0], body: Buffer.concat([ Buffer.from(`m${n} 0 `), randomBytes(Number(env.SIZE)) ]) });
  say('sent', `m${n}`);
}

const roles = {
  async simple() {
    const consumer = await start(() => new SimpleConsumer({ ...consumerOptions, awaitDuration: 5000 }));
    const receivers = Promise.all(Array.from({ length: Number(env.RECEIVERS) }, () => receive(consumer)));
    onStop(() => receivers.then(() => consumer.shutdown()));
  },
  async push() {
    const consumer = await start(() => new PushConsumer({ ...consumerOptions, messageListener: { consume } }));
    onStop(() => consumer.shutdown());
  },
  async many() {
    const consumers = [];
    for (const [ name, tag ] of words(env.CONSUMERS).map(consumer => consumer.split(':'))) {
      consumers.push(await start(() => new PushConsumer({ ...options, consumerGroup: name, subscriptions: new Map([[ name, tag ]]), messageListener: { consume } })));
    }
    for (const name of words(env.LITE_CONSUMERS)) {
      const consumer = await connect(() => new LitePushConsumerImpl({ ...options, consumerGroup: name, bindTopic: name, subscriptions: new Map([[ name, '*' ]]), messageListener: { consume } }));
      for (const liteTopic of words(env.LITE_TOPICS)) await persist(() => consumer.subscribeLite(liteTopic));
      say('started');
      consumers.push(consumer);
    }
    onStop(() => Promise.all(consumers.map(consumer => consumer.shutdown())));
  },
  async send() {
    const producer = await startProducer();
    for (let n = 0; n < count; n++) await persist(() => sendOne(producer, n));
  },
  async burst() {
    const producer = await startProducer();
    for (let n = 0; n < count; n++) sendOne(producer, n).catch(e => say('error', e));
  },
  async fresh() {
    for (let n = 0; n < count; n++) {
      const producer = await startProducer();
      await persist(() => sendOne(producer, n));
      await producer.shutdown();
    }
  },
};
roles[env.ROLE]();
