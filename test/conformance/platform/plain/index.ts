import type { Handler } from "shoal"
import { Kv } from "shoal/kv"
import { cases } from "./cases.ts"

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

/** Changes `env.WRAPPED` for good, so no other route uses it. */
const wrappers = async (own: Kv.Binding) => {
  const table = (kv: Kv.Binding, prefix: string) => {
    const put = kv.put.bind(kv)
    return Object.assign(kv, { put: (key: string, text: string) => put(prefix + key, text) })
  }
  const tables = [table(own, "env/"), table(Kv.open("WRAPPED"), "user/"), table(Kv.open("WRAPPED"), "cart/")]
  for (const each of tables) await each.put("7", "")
  return (await own.list()).keys.map(({ name }) => name)
}

const misuse = async (kv: Kv.Binding) => {
  const call = (method: keyof Kv.Binding, ...values: ReadonlyArray<unknown>): Promise<unknown> =>
    Reflect.apply(kv[method], kv, values)
  const code = await call("set", "code", "1234", "EX", 60).catch(({ code }) => code)
  const misspelled = await call("put", "code", "1234", { ttl: 60 }).catch(({ code }) => code)
  return [code, misspelled, await kv.get("code", { cacheTtl: 60 })]
}

type Env = { DATA: Kv.Binding; WRAPPED: Kv.Binding; SHOAL_SERVER: string }

const fetchHandler: Handler.Fetch<Env> = async (request, env, context) => {
  switch (new URL(request.url).pathname) {
    case "/enqueue": {
      const { body, name, options } = await request.json() as { name: string; body: unknown; options: object }
      let state: unknown = "new"
      const id = await context.enqueue(name, body, { ...options, onDuplicate: (found) => state = found })
      return Response.json({ id, state })
    }
    case "/cancel":
      return Response.json(await context.cancel?.(...await request.json() as [string, string]))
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
    case "/wrappers":
      return Response.json(await wrappers(env.WRAPPED))
    case "/misuse/env":
      return Response.json(await misuse(env.DATA))
    case "/misuse/opened":
      return Response.json(await misuse(opened))
    case "/forward": {
      const { added, body } = await request.json() as { added: object; body: unknown }
      const headers = { ...Object.fromEntries(request.headers), ...added }
      return Response.json(await context.enqueue("plain", body, { headers, path: "/record" }))
    }
    case "/post": {
      const init = { method: "POST", headers: { te: "trailers" }, body: request.body, duplex: "half" } as const
      return fetch(`${env.SHOAL_SERVER}/async-function/plain/record`, init)
    }
    case "/record": {
      const received = { headers: Object.fromEntries(request.headers), body: await request.text() }
      return Response.json(await opened.set(context.callId, JSON.stringify(received)))
    }
    case "/recorded":
      return Response.json(await opened.get(await request.text(), "json"))
    case "/case":
      return Response.json(await cases[await request.text()]?.(Kv.open("BANK")).then(() => "passed", String))
    case "/gone":
      return new Response(null, { status: 410 })
    case "/loop":
      return fetch(`${env.SHOAL_SERVER}/function/plain/loop`)
    default:
      throw new Error("no such route")
  }
}

export default fetchHandler
