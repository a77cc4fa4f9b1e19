/** A URL shortener that lets each client create ten links a minute. Its bindings are in `function.json`.
 *
 * curl http://127.0.0.1:8080/function/links -d https://example.com/a/long/path
 * http://127.0.0.1:8080/function/links/9f86d081884c */
import type { Handler } from "shoal"
import type { Env } from "./shoal-env.d.ts"

const shorten = async (request: Request, env: Env, { base, client }: Handler.Context): Promise<Response> => {
  // The first increment starts the minute, and every node sees the same count.
  if (await env.LIMITS.increment(client ?? "unknown", 1, { expirationTtl: 60 }) > 10) {
    return new Response("Too many links. Try again in a minute.\n", { status: 429, headers: { "retry-after": "60" } })
  }
  const target = URL.parse(await request.text())
  if (target === null || !/^https?:$/.test(target.protocol) || target.href.length > 2000) {
    return new Response("Send an http or https URL of up to 2,000 characters.\n", { status: 400 })
  }
  const code = crypto.randomUUID().slice(-12)
  await env.LINKS.put(code, target.href, { ifVersion: null }) // Never replaces another link.
  return new Response(`${new URL(request.url).origin}${base}/${code}\n`, { status: 201 })
}

export default {
  async fetch(request: Request, env: Env, context: Handler.Context): Promise<Response> {
    if (request.method === "POST") return shorten(request, env, context)
    const code = new URL(request.url).pathname.slice(1)
    if (code === "") return new Response("POST a URL to shorten it.\n")
    const target = /^\w{1,64}$/.test(code) ? await env.LINKS.get(code) : null
    return target === null ? new Response("No such link.\n", { status: 404 }) : Response.redirect(target, 302)
  }
}
