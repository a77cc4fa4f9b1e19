/** Counts the calls to this instance, after waiting `?ms` milliseconds (default 100, maximum 10,000).
 *
 * Module state lasts as long as the instance. Warm calls share a counter, but each instance has its own.
 *
 * curl 'http://127.0.0.1:8080/function/counter?ms=0'
 * {"count":1,"since":"2026-01-31T12:00:00.000Z"} */
const since = new Date().toISOString()
let count = 0

export default async (request: Request): Promise<Response> => {
  const requested = Number(new URL(request.url).searchParams.get("ms") ?? 100)
  const ms = Number.isFinite(requested) ? Math.min(Math.max(requested, 0), 10_000) : 100
  if (ms > 0) await new Promise((resolve) => setTimeout(resolve, ms))
  count += 1
  return Response.json({ count, since })
}
