/** Serves workerd's KV bindings from the node's key-value HTTP API. */
import * as JsonHeader from "../../../sdk/kv/JsonHeader.ts"
import type { Fetcher } from "./Fetcher.ts"

interface Env {
  readonly KV: Fetcher
  readonly KV_TOKEN: string
}

type Send = (
  path: string,
  init?: { method: string; headers?: Record<string, string>; body?: ArrayBuffer }
) => Promise<Response>

const maxBulkKeys = 100

/** Renames the parameters that are present. */
const queryOf = ({ searchParams }: URL, names: Readonly<Record<string, string>>): string => {
  const renamed = [...searchParams].flatMap(([name, value]): Array<[string, string]> =>
    names[name] ? [[names[name], value]] : []
  )
  return `?${new URLSearchParams(renamed).toString()}`
}

const list = async (send: Send, url: URL): Promise<Response> => {
  const response = await send(queryOf(url, { key_count_limit: "limit", prefix: "prefix", cursor: "cursor" }))
  const page: { readonly keys: ReadonlyArray<{ readonly metadata?: unknown }> } = JSON.parse(await response.text())
  const keys = page.keys.map((key) => ({ ...key, metadata: JSON.stringify(key.metadata) }))
  return Response.json({ ...page, keys, cacheStatus: null })
}

interface Bulk {
  readonly keys: ReadonlyArray<string>
  readonly type?: string
  readonly withMetadata?: boolean
}

const getAll = async (send: Send, { keys, type = "text", withMetadata }: Bulk): Promise<Response> => {
  if (type !== "text" && type !== "json") throw new Error(`the type of a bulk read must be "text" or "json"`)
  if (keys.length === 0 || keys.length > maxBulkKeys) throw new Error(`a bulk read takes 1 to ${maxBulkKeys} keys`)
  const read = async (key: string): Promise<readonly [string, unknown]> => {
    const response = await send(`/${encodeURIComponent(key)}`)
    const value = await response[type]()
    const metadata: unknown = JSON.parse(response.headers.get("x-metadata") ?? "null")
    return [key, !response.ok ? null : withMetadata === true ? { value, metadata } : value]
  }
  return Response.json(Object.fromEntries(await Promise.all(keys.map(read))))
}

export const fetch = async (
  request: Request,
  { KV, KV_TOKEN }: Env,
  { props }: { readonly props: { readonly binding: string } }
): Promise<Response> => {
  const { method } = request
  const send: Send = async (path, init) => {
    const headers = { ...init?.headers, authorization: `Bearer ${KV_TOKEN}` }
    const response = await KV.fetch(`http://node/${props.binding}${path}`, { ...init, headers })
    if (response.ok || response.status === 404) return response
    throw new Error(`KV ${method} failed: ${response.status} ${JSON.parse(await response.text()).message}`)
  }
  const url = new URL(request.url)
  if (method === "POST") return getAll(send, JSON.parse(await request.text()))
  if (url.pathname === "/") return list(send, url)
  if (method === "PUT") {
    const metadata = request.headers.get("cf-kv-metadata")
    const query = queryOf(url, { expiration: "expiration", expiration_ttl: "expirationTtl" })
    return send(url.pathname + query, {
      method,
      headers: metadata === null ? {} : { "x-metadata": JsonHeader.toAscii(metadata) },
      body: await request.arrayBuffer()
    })
  }
  const response = await send(url.pathname, { method })
  const metadata = response.headers.get("x-metadata")
  // Reading the whole value frees the connection and the node's memory at once.
  const body = await response.arrayBuffer()
  return method === "DELETE"
    ? new Response()
    : new Response(body, { status: response.status, headers: metadata === null ? {} : { "cf-kv-metadata": metadata } })
}
