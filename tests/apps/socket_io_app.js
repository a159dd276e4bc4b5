// Three Socket.IO servers with the Redis adapter, one on each node. fetchSockets() counts the subscribers, and then
// waits for as many answers. On the cluster port, the adapter adds up the counts of all nodes.
'use strict';
const assert = require('assert');
const { once } = require('events');
const { createServer } = require('http');
const { createAdapter } = require('@socket.io/redis-adapter');
const Redis = require('ioredis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const port = Number(process.env.KVD_PORT);
const HOSTS = ['127.0.0.1', '127.0.0.2', '127.0.0.3'];

async function serve(publisher, key) {
  const subscriber = publisher.duplicate();
  await Promise.all([publisher.ping(), subscriber.ping()]);
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const server = new Server(http, { adapter: createAdapter(publisher, subscriber, { key }) });
  const socket = connect(`ws://127.0.0.1:${http.address().port}`, { transports: ['websocket'] });
  await once(socket, 'connect');
  await subscriber.subscribe(`${key}-ready`); // behind the adapter's subscriptions
  return { server, socket };
}

async function check(key, client) {
  const all = await Promise.all(HOSTS.map((host) => serve(client(host), key)));
  for (const { server } of all) {
    const found = await server.fetchSockets();
    assert.deepStrictEqual(found.map(({ id }) => id).sort(), all.map(({ socket }) => socket.id).sort(), key);
  }
  const heard = Promise.all(all.map(({ socket }) => once(socket, 'news')));
  all[0].server.emit('news', key);
  assert.deepStrictEqual((await heard).flat(), [key, key, key]);
}

async function main() {
  await check('plain', (host) => new Redis({ host, port }));
  await check('cluster', (host) => new Redis.Cluster([{ host, port: port + 2 }]));
}
main().then(() => process.exit(0), (error) => {
  console.error(error);
  process.exit(1);
});
