/** Turns the gateway's calls into the requests and events that Cloudflare's network would send. */
import * as ScheduledCall from "../../../contract/protocol/ScheduledCall.ts"
import * as WorkerdLink from "../../../contract/protocol/WorkerdLink.ts"
import type { Routes } from "../Project.ts"
import type { Fetcher } from "./Fetcher.ts"
import * as Invocations from "./Invocations.ts"

interface Env {
  readonly APP: Fetcher
  /** Serves the assets. Unless there are `ROUTES`, it also decides which requests go to the app. */
  readonly SITE?: Fetcher
  readonly ROUTES?: Routes
}

/** Matches a rule of `_routes.json`, in which a final slash is optional. */
export const matches = (rule: string, path: string): boolean => {
  const [first = "", ...rest] = rule.replace(/(?<=[^/*])$/, "/").split("*")
  const text = path.replace(/\/?$/, "/")
  const last = rest.pop()
  if (last === undefined || !text.startsWith(first)) return text === first
  let at = first.length
  for (const part of rest) {
    const found = text.indexOf(part, at)
    if (found === -1) return false
    at = found + part.length
  }
  return text.slice(at).endsWith(last)
}

const targetOf = ({ APP, ROUTES, SITE = APP }: Env, path: string): Fetcher => {
  const isListed = (rules: ReadonlyArray<string> = []): boolean => rules.some((rule) => matches(rule, path))
  return isListed(ROUTES?.include) && !isListed(ROUTES?.exclude) ? APP : SITE
}

const runCron = async ({ APP }: Env, path: string, time: string): Promise<Response> => {
  const cron = decodeURIComponent(path.slice(WorkerdLink.cronPrefix.length))
  const { noRetry, outcome } = await APP.scheduled({ cron, scheduledTime: new Date(time) })
  // Jobs are not retried after a 4xx status.
  return outcome === "ok"
    ? new Response(null, { status: 204 })
    : new Response(`the scheduled handler failed: ${outcome}`, { status: noRetry ? 422 : 500 })
}

/** workerd decompresses a body whose response names no encoding. */
const withAcceptedEncoding = (response: Response, accepted: string): Response => {
  const encoding = response.headers.get("content-encoding")
  if ((encoding !== "gzip" && encoding !== "br") || accepted.includes(encoding)) return response
  const plain = new Response(response.body, response)
  plain.headers.delete("content-encoding")
  return plain
}

const handle = async (request: Request, env: Env): Promise<Response> => {
  const { origin, pathname, search } = new URL(request.url)
  const header = (name: string): string | null => request.headers.get(name)
  if (/^\/+cdn-cgi(?:\/|$)/i.test(pathname)) {
    const fromNode = header(WorkerdLink.healthHeader)
    if (pathname === WorkerdLink.gracePath && fromNode !== null) {
      await Invocations.awaitIdle()
      return new Response(null, { status: 204 })
    }
    const isCheck = pathname === WorkerdLink.healthPath && fromNode !== null
    return isCheck ? new Response("ok") : new Response("Not Found", { status: 404 })
  }
  const time = header(ScheduledCall.timeHeader)
  if (time !== null && pathname.startsWith(WorkerdLink.cronPrefix)) return runCron(env, pathname, time)
  const url = (header(WorkerdLink.originHeader) || origin) + pathname + search
  const client = header(WorkerdLink.clientHeader) || "127.0.0.1"
  const headers = new Headers(
    [...request.headers].filter(([name]) => !/^(?:mf-|cf-|x-shoal-(?:client|origin|health)$)/.test(name))
  )
  headers.set("cf-connecting-ip", client)
  headers.set("x-real-ip", client)
  headers.set("x-forwarded-proto", url.slice(0, url.indexOf(":")))
  const clientAcceptEncoding = header("accept-encoding") ?? ""
  const init = { headers, redirect: "manual", cf: { clientAcceptEncoding } } as const
  return withAcceptedEncoding(
    await targetOf(env, pathname).fetch(new Request(url, request), init),
    clientAcceptEncoding
  )
}

export const fetch = (request: Request, env: Env): Promise<Response> =>
  handle(request, env).catch((error: unknown) => {
    console.error(`${request.method} ${new URL(request.url).pathname} failed: ${String(error)}`)
    return new Response("Internal Server Error", { status: 500 })
  })
