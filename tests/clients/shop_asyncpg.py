"""A shop with two writers and a reader on asyncpg's pool: shop_asyncpg.py URL [SECONDS]. The seconds limit statements and new connections."""

import asyncio
import os
import sys
import uuid

import asyncpg

url, *limit = sys.argv[1:]


async def work(pool, sql):
    order = uuid.uuid4()
    while True:
        try:
            await pool.fetchval(sql, str(order))
            order = uuid.uuid4()
        except Exception as error:
            print(repr(error), flush=True)
        await asyncio.sleep(0.2)


async def main():
    timeouts = {"command_timeout": int(limit[0]), "timeout": int(limit[0])} if limit else {}
    writes = await asyncpg.create_pool(os.path.expandvars(url), min_size=2, max_size=2, **timeouts)
    reads = await asyncpg.create_pool(f"postgresql://{os.environ['REPLAB_STANDBY']}/lab", min_size=1, max_size=1)
    insert = "INSERT INTO orders VALUES ($1) ON CONFLICT DO NOTHING RETURNING id"
    await asyncio.gather(work(writes, insert), work(writes, insert), work(reads, "SELECT id FROM orders WHERE id = $1"))


asyncio.run(main())
