/** The callers, which run unchanged on every store. A wrong result fails the call. */
const valueBytes = 200
const pageKeys = 100

const keyOf = (index) => `key:${String(index).padStart(9, "0")}`
const pick = (count) => Math.floor(Math.random() * count)

/** Every value differs, because SQLite skips a write that changes nothing. */
const put = (kv, key) => kv.put(key, `${key}=${pick(1e9)}`.padEnd(valueBytes, "x"))

const get = async (kv, key) => {
  const value = await kv.get(key)
  if (value?.length !== valueBytes || !value.startsWith(key)) throw new Error(`${key} has the value ${value}`)
}

const list = async (kv, first) => {
  const { keys } = await kv.list({ prefix: keyOf(first).slice(0, -Math.log10(pageKeys)), limit: pageKeys })
  const isRight = keys.length === pageKeys && keys.every(({ name }, index) => name === keyOf(first + index))
  if (!isRight) throw new Error(`the page at ${keyOf(first)} is wrong, and has ${keys.length} keys`)
}

/** Returns the number of operations. */
const loop = async (callers, hasMore, operate) => {
  let count = 0
  await Promise.all(Array.from({ length: callers }, async () => {
    while (hasMore(count)) await operate(count++)
  }))
  return count
}

const timed = (operate) => (kv, { callers, keys, seconds }) => {
  const end = Date.now() + 1000 * seconds
  return loop(callers, () => Date.now() < end, () => operate(kv, keys))
}

const ranged = (operate) => (kv, { callers, from, to }) =>
  loop(callers, (count) => from + count < to, (count) => operate(kv, keyOf(from + count)))

/** When each batched operation succeeded. */
const successes = []
let unfinished = 0

const batched = (operate) => (kv, { count, keys }) =>
  loop(count, (done) => done < count, async () => {
    unfinished++
    await operate(kv, keys).finally(() => unfinished--)
    successes.push(Date.now())
  })

const tasks = {
  ping: () => 0,
  fill: ranged(put),
  verify: ranged(get),
  write: timed((kv, keys) => put(kv, keyOf(pick(keys)))),
  read: timed((kv, keys) => get(kv, keyOf(pick(keys)))),
  list: timed((kv, keys) => list(kv, pageKeys * pick(Math.floor(keys / pageKeys)))),
  writes: batched((kv) => put(kv, `new:${pick(1e12)}`)),
  lists: batched((kv, keys) => list(kv, pageKeys * pick(Math.floor(keys / pageKeys)))),
  succeeded: (_, { from, to }) => successes.filter((at) => at >= from && at < to).length,
  unfinished: () => unfinished,
  bury: ranged((kv, key) => kv.delete(`gone:${key}`)),
  firstPage: async (kv) => (await kv.list({ limit: pageKeys })).keys.length,
  total: async (kv, { key }) => Number(await kv.get(key)),
  async increment(kv, { acknowledged, key }) {
    const seen = Number(await kv.get(key))
    if (seen < acknowledged) throw new Error(`stale read: ${seen} after ${acknowledged} was acknowledged`)
    return kv.increment(key)
  }
}

export default {
  async fetch(request, env) {
    const { task, ...options } = await request.json()
    try {
      return Response.json(await tasks[task](env.KV, options))
    } catch (error) {
      return new Response(`${error.code ?? error.name}: ${error.message}`, { status: 500 })
    }
  }
}
