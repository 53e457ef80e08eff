// Runs a workload with node-postgres at the URL in the argument, and prints the results as JSON.
const { once } = require('node:events');
const { pipeline } = require('node:stream/promises');
const { Client, Pool } = require('pg');
const copy = require('pg-copy-streams');
const Cursor = require('pg-cursor');

async function main(connectionString) {
  const client = new Client({ connectionString });
  const pool = new Pool({ connectionString, max: 5 });
  const results = {};
  await client.connect();

  await client.query('CREATE TEMP TABLE t (id int)');
  await pipeline(
    Array.from({ length: 5000 }, (_, id) => `${id}\n`),
    client.query(copy.from('COPY t FROM STDIN')),
  );
  results.copiedBytes = 0;
  for await (const chunk of client.query(copy.to('COPY t TO STDOUT'))) results.copiedBytes += chunk.length;

  const cursor = client.query(new Cursor('SELECT id FROM t WHERE id >= $1 ORDER BY id', [10]));
  results.cursor = (await cursor.read(2)).map((row) => row.id);
  await cursor.close();

  const double = (n) => pool.query({ name: 'double', text: 'SELECT $1::int * 2 AS n', values: [n] });
  const doubled = await Promise.all(Array.from({ length: 200 }, (_, n) => double(n)));
  results.pooled = doubled.reduce((sum, result) => sum + result.rows[0].n, 0);

  await client.query('LISTEN node');
  const [[notification]] = await Promise.all([once(client, 'notification'), pool.query("NOTIFY node, 'hello'")]);
  results.notification = notification.payload;

  // The server's notice shows that the statement is running.
  const sleeping = client.query("DO $$ BEGIN RAISE NOTICE 'started'; PERFORM pg_sleep(600); END $$");
  await once(client, 'notice');
  const canceller = new Client({ host: client.host, port: client.port });
  canceller.cancel(client, client.activeQuery);
  // PostgreSQL signals the backend twice. Until it closes this connection, it can still cancel the next statement.
  [results.cancelled] = await Promise.all([sleeping.catch((error) => error.code), once(canceller.connection, 'end')]);
  results.rows = (await client.query('SELECT count(*)::int AS n FROM t')).rows[0].n;

  await Promise.all([client.end(), pool.end()]);
  console.log(JSON.stringify(results));
}

main(process.argv[2]);
