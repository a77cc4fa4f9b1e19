import { DurableObject } from "cloudflare:workers"

export class Room extends DurableObject {
  async visit() {
    const count = (await this.ctx.storage.get("count") ?? 0) + 1
    await this.ctx.storage.put("count", count)
    await this.ctx.storage.setAlarm(Date.now() + 100)
    return count
  }
  async alarm() {
    await this.env.KV.put("alarm", "rang")
  }
  fetch() {
    const [client, server] = Object.values(new WebSocketPair())
    this.ctx.acceptWebSocket(server)
    return new Response(null, { status: 101, webSocket: client })
  }
  webSocketMessage(socket, message) {
    socket.send(`echo ${message}`)
  }
}

const routes = {
  env: ({ OPEN, HOST, MOTTO, TOKEN, LATER, SHOAL_KV_TOKEN }) => ({ OPEN, HOST, MOTTO, TOKEN, LATER, SHOAL_KV_TOKEN, BUILD }),
  request: (_, request) => ({ url: request.url, ...Object.fromEntries(request.headers) }),
  post: ({ DB }) => DB.prepare("INSERT INTO posts (body) VALUES ('hi') RETURNING id").first("id"),
  posts: ({ DB }) => DB.prepare("SELECT count(*) AS n FROM posts").first("n"),
  upload: async ({ BUCKET }, request) => (await BUCKET.put("a", request.body)).size,
  download: async ({ BUCKET }) => new Response((await BUCKET.get("a")).body),
  visit: ({ ROOM }) => ROOM.getByName("a").visit(),
  socket: ({ ROOM }, request) => ROOM.getByName("a").fetch(request),
  gzip: () => new Response("some text", { headers: { "content-encoding": "gzip" } }),
  self: (_, request) => fetch(new URL("/readyz", request.url)).then(({ status }) => status, () => "refused"),
  kv: async ({ KV }) => {
    const key = "k/../é ?%+"
    await KV.put(key, "value", { metadata: { name: "报告" }, expirationTtl: 3600 })
    await KV.put("kept", "")
    await KV.delete("absent")
    return {
      one: await KV.getWithMetadata(key),
      all: [...await KV.get(["kept", "absent"])],
      page: await KV.list({ prefix: "k", limit: 1 }),
      error: await KV.put("a", "b", { expiration: 1 }).catch(({ message }) => message)
    }
  },
  fail: (_, __, context) => {
    context.waitUntil(Promise.reject(new Error("failed later")))
    throw new Error("failed now")
  }
}

export default {
  async fetch(request, env, context) {
    const result = await routes[new URL(request.url).pathname.slice(1)]?.(env, request, context) ?? "no route"
    return result instanceof Response ? result : Response.json(result)
  },
  scheduled: ({ cron }, { KV }) => KV.put("cron", cron)
}
