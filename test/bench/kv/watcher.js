// Streams one key's values, or stays silent. `count` adds watches of other keys. A POST writes a key.
export default async (request, { KV }) => {
  const { searchParams } = new URL(request.url)
  const key = searchParams.get("key")
  const count = Number(searchParams.get("count") ?? 1)
  if (request.method === "POST") {
    const task = await request.text()
    for (let i = 0; i < count; i++) await KV.put(key, task)
    return new Response()
  }

  async function* events() {
    const others = Array.from({ length: count - 1 }, (_, i) => KV.watch(`${key}/${i}`))
    await Promise.all(others.map((watch) => watch.next()))
    if (key === null) yield "open\n"
    else for await (const value of KV.watch(key)) yield `${value}\n`
    await new Promise((resolve) => request.signal.aborted ? resolve() : request.signal.addEventListener("abort", resolve))
  }
  const body = ReadableStream.from(events()).pipeThrough(new TextEncoderStream())
  return new Response(body, { headers: { "content-type": "text/event-stream" } })
}
