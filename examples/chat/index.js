import { append, follow } from "./feed.js"
import { page } from "./page.js"

async function* events(kv, seen) {
  // After a deploy, the browser reconnects this soon, with the last ID that it received.
  yield "retry: 250\n\n"
  for await (const { id, text } of follow(kv, seen)) yield `id: ${id}\ndata: ${JSON.stringify(text)}\n\n`
}

export default async (request, env) => {
  const { pathname, searchParams } = new URL(request.url)
  if (request.method === "POST") return Response.json(await append(env.CHAT, await request.text()))
  if (!pathname.endsWith("/events")) return new Response(page, { headers: { "content-type": "text/html" } })

  // A new EventSource cannot set the header, so the page passes its last ID in the URL.
  const seen = Number(request.headers.get("last-event-id") ?? searchParams.get("seen")) || 0
  const body = ReadableStream.from(events(env.CHAT, seen)).pipeThrough(new TextEncoderStream())
  return new Response(body, { headers: { "content-type": "text/event-stream" } })
}
