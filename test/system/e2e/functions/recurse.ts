/** Calls itself through its node, indefinitely or to a given depth, and reports the depth reached. */
export default async (request: Request, env: Record<string, string>): Promise<Response> => {
  const levels = Number(new URL(request.url).searchParams.get("levels") ?? Infinity)
  if (levels === 0) return new Response("the end\n")
  const inner = await fetch(`${env["SHOAL_SERVER"]}/function/recurse?levels=${levels - 1}`)
  return new Response(await inner.text(), {
    status: inner.status,
    headers: { "x-levels": `${Number(inner.headers.get("x-levels") ?? 0) + 1}` }
  })
}
