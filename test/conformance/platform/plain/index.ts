import type { Handler } from "shoal"
import { Kv } from "shoal/kv"

const opened = Kv.open("DATA")

const lifetimes = async (kv: Kv.Binding, value: string) => {
  const read = async () => {
    const { expiration, metadata } = await kv.getWithMetadata("key")
    return [expiration, metadata]
  }
  const version = await kv.set("key", "", { expiration: 4e9 })
  await kv.put("key", "", { keepTtl: true, ifVersion: version, metadata: "m" })
  await kv.update("key", () => value)
  const kept = await read()

  const stale = await kv.touch("key", { expiration: 6e9, ifVersion: version }).catch(({ code }) => code)
  const ifVersion = await kv.touch("key", { expiration: 5e9 })
  const renewed = [...await read(), await kv.get("key") === value]
  await kv.delete("key", { ifVersion })
  return [kept, stale, renewed, await kv.touch("key", { expirationTtl: 60 }), await kv.get("key")]
}

const renewals = async (key: string, size: number) => {
  await opened.put(key, "x".repeat(size), { expiration: 4e9 })
  const touches: Array<Promise<string | null>> = []
  await opened.update(key, (text) => {
    for (let i = 0; i < 20; i++) touches.push(opened.touch(key, { expiration: 5e9 }))
    return `${text}x`
  })

  const versions = await Promise.all(touches)
  const { expiration, value } = await opened.getWithMetadata(key)
  return [versions.filter(Boolean).length, value?.length, expiration]
}

const fetchHandler: Handler.Fetch<{ DATA: Kv.Binding; SHOAL_SERVER: string }> = async (request, env, context) => {
  switch (new URL(request.url).pathname) {
    case "/lifetimes":
      return Response.json([await lifetimes(env.DATA, "small"), await lifetimes(opened, "x".repeat(100_000))])
    case "/renewals":
      return Response.json([await renewals("small", 1), await renewals("large", 100_000)])
    case "/list": {
      for (const key of ["l/😀", "l/\uffff", "l/a", "l/gone", "m"]) await opened.put(key, "")
      await opened.delete("l/gone")
      const first = await opened.list({ prefix: "l/", limit: 2 })
      return Response.json([first.keys, await opened.list({ prefix: "l/", cursor: first.cursor })])
    }
    case "/brief":
      return Response.json(await opened.increment("brief", 1, { expirationTtl: 0.2 }))
    case "/trace":
      return Response.json(request.headers.get("traceparent"))
    case "/twice": {
      const enqueue = () => context.enqueue("plain", {}, { idempotencyKey: "k", path: "/gone", delayMs: 100 })
      return Response.json([await enqueue(), await enqueue()])
    }
    case "/gone":
      return new Response(null, { status: 410 })
    case "/loop":
      return fetch(`${env.SHOAL_SERVER}/function/plain/loop`)
    default:
      throw new Error("no such route")
  }
}

export default fetchHandler
