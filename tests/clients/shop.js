// A shop with two writers and a reader on node-postgres's pool: shop.js [SECONDS]. The seconds limit statements and new connections.

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Pool } = require("pg");

const { DATABASE_URL, REPLAB_PRIMARY, REPLAB_STANDBY } = process.env;
const limit = 1000 * (process.argv[2] ?? 0);

function pool(connectionString, options) {
  // Without a listener, the error of an idle connection ends the process.
  return new Pool({ connectionString, max: 2, ...options }).on("error", (error) => console.log(error.message));
}

async function work(connections, sql) {
  for (let order = randomUUID(); ; await sleep(200)) {
    try {
      await connections.query(sql, [order]);
      order = randomUUID();
    } catch (error) {
      console.log(error.message);
    }
  }
}

const writes = pool(DATABASE_URL, { query_timeout: limit, connectionTimeoutMillis: limit });
work(writes, "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING");
work(writes, "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING");
work(pool(DATABASE_URL.replace(REPLAB_PRIMARY, REPLAB_STANDBY)), "SELECT id FROM orders WHERE id = $1");
