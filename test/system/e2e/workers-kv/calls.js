/** A Worker that runs on Miniflare and on Shoal, and reports the result of each call. */
import { createStorage } from "unstorage"
import driver from "unstorage/drivers/cloudflare-kv-binding"

const far = 2_100_000_000
const mib = 1024 * 1024

const stored = (value, type, options) => async (kv, key) => [await kv.put(key, value(), options), await kv.get(key, type)]
const withKey = (key) => (kv) => stored(() => "v")(kv, key)
const withOptions = (options) => async (kv, key) => {
  await kv.put(key, "v", options)
  return [await kv.getWithMetadata(key), await kv.list({ prefix: key })]
}
const bulk = (method, type) => async (kv, key) => {
  await kv.put(`${key}1`, "[1]", { metadata: { a: 1 } })
  await kv.put(`${key}2`, "[2]")
  return kv[method]([`${key}2`, `${key}0`, `${key}1`, `${key}2`], type)
}

const calls = {
  text: stored(() => "é\0😀"),
  "byte order mark": stored(() => "\uFEFFa"),
  empty: stored(() => ""),
  "empty stream": stored(() => "", "stream"),
  json: stored(() => `{"a":[1,null]}`, { type: "json", cacheTtl: 60 }),
  "invalid json": stored(() => "{", "json"),
  buffer: stored(() => Uint8Array.of(0, 255).buffer, "arrayBuffer"),
  view: stored(() => Uint16Array.of(1, 2, 3).subarray(1, 2), "arrayBuffer"),
  "invalid UTF-8": stored(() => Uint8Array.of(97, 255)),
  stream: stored(() => new Blob(["a", "b"]).stream(), "stream"),
  number: stored(() => 5),
  object: stored(() => ({})),
  "unknown type": stored(() => "v", "blob"),
  "largest value": async (kv, key) => {
    await kv.put(key, new Uint8Array(25 * mib))
    return (await kv.get(key, "arrayBuffer")).byteLength
  },
  missing: async (kv, key) => [await kv.get(key, "json"), await kv.getWithMetadata(key), await kv.delete(key)],
  delete: async (kv, key) => [await kv.put(key, "v"), await kv.delete(key), await kv.get(key)],
  overwrite: async (kv, key) => [await kv.put(key, "old", { metadata: 1, expiration: far }), await withOptions()(kv, key)],
  "odd key": withKey("a/../%2F?#+ \uFEFF😀"),
  "longest key": withKey("é".repeat(256)),
  "long key": withKey("x".repeat(513)),
  "empty key": withKey(""),
  "dot key": withKey(".."),
  "number key": withKey(7),
  "undefined key": withKey(undefined),
  "lone surrogate key": withKey("\ud800"),
  metadata: withOptions({ metadata: { a: ["é😀", null] } }),
  "false metadata": withOptions({ metadata: false }),
  "null metadata": withOptions({ metadata: null }),
  "largest metadata": withOptions({ metadata: "x".repeat(1022) }),
  "large metadata": withOptions({ metadata: "x".repeat(1023) }),
  expiration: withOptions({ expiration: far }),
  "past expiration": withOptions({ expiration: 1000 }),
  "zero lifetime": withOptions({ expirationTtl: 0 }),
  "short lifetime": stored(() => "v", "text", { expirationTtl: 59 }),
  "short cacheTtl": stored(() => "v", { cacheTtl: 1 }),
  "both lifetimes": async (kv, key) => {
    await kv.put(key, "v", { expiration: far, expirationTtl: 3600 })
    return Math.round(((await kv.list({ prefix: key })).keys[0].expiration - Date.now() / 1000) / 3600)
  },
  "bulk text": bulk("get"),
  "bulk json": bulk("get", "json"),
  "bulk metadata": bulk("getWithMetadata", { type: "json" }),
  "bulk stream": bulk("get", "stream"),
  "bulk of none": (kv) => kv.get([]),
  "bulk of 101": (kv) => kv.get(Array.from({ length: 101 }, (_, index) => `k${index}`)),
  pages: async (kv, prefix) => {
    for (const name of ["😀", "\uFFFD", "a", "B", "%"]) await kv.put(prefix + name, "")
    const first = await kv.list({ prefix, limit: 3, cursor: null })
    return [first, await kv.list({ prefix, cursor: first.cursor }), await kv.list({ prefix: `${prefix}%` })]
  },
  "zero limit": (kv, prefix) => kv.list({ prefix, limit: 0 }),
  "negative limit": (kv, prefix) => kv.list({ prefix, limit: -1 }),
  "large limit": (kv) => kv.list({ limit: 1001 }),
  unstorage: async (binding) => {
    const storage = createStorage({ driver: driver({ binding, base: "app" }) })
    await storage.setItem("a:b", { n: 1 }, { ttl: 600 })
    await storage.setItemRaw("raw", Uint8Array.of(1, 2))
    await storage.setItems([{ key: "c", value: "text" }, { key: "d", value: 4 }])
    await storage.removeItem("d")
    const read = [await storage.getItem("a:b"), [...await storage.getItemRaw("raw")], await storage.hasItem("d")]
    const keys = await storage.getKeys()
    await storage.clear()
    return [...read, keys, await storage.getKeys()]
  },
  "large value": stored(() => new Uint8Array(25 * mib + 1))
}

/** Converts a result to JSON data, without its versions and the text of its cursors. */
const describe = async (value) => {
  if (value instanceof ArrayBuffer) return { bytes: [...new Uint8Array(value)] }
  if (value instanceof ReadableStream) return { stream: await new Response(value).text() }
  if (value instanceof Map) return { map: await describe([...value]) }
  if (Array.isArray(value)) return Promise.all(value.map(describe))
  if (typeof value !== "object" || value === null) return value === undefined ? "undefined" : value
  const { version: _, ...fields } = { ...value, ...value.cursor && { cursor: true } }
  return Object.fromEntries(await describe(Object.entries(fields)))
}

export default {
  async fetch(_, env) {
    const results = {}
    for (const [name, call] of Object.entries(calls)) {
      results[name] = await call(env.KV, `${name}:`).then(describe, () => "rejected")
    }
    return Response.json(results)
  }
}
