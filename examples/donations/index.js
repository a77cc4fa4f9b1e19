import { createHmac, timingSafeEqual } from "node:crypto"

// The webhook checks the sender, stores a job and responds at once.
const receive = async (request, env, context) => {
  const body = await request.text()
  const expected = createHmac("sha256", env.WEBHOOK_SECRET).update(body).digest()
  const signature = Buffer.from(request.headers.get("x-signature") ?? "", "hex")
  if (signature.length !== expected.length || !timingSafeEqual(signature, expected)) {
    return new Response("Invalid signature\n", { status: 401 })
  }
  await context.enqueue("donations", body)
  return new Response("Accepted\n", { status: 202 })
}

// A job can run twice. Writing the same key again does no harm.
const record = async (request, env) => {
  const { cents, id, name } = await request.json()
  if (!id || !Number.isSafeInteger(cents)) return new Response("Expected id and cents\n", { status: 422 })
  await env.DONATIONS.put(`donation/${id}`, name ?? "", { metadata: { cents } })
  console.log(`recorded donation ${id}`)
  return new Response(null, { status: 204 })
}

export default {
  async fetch(request, env, context) {
    // Only jobs have this header, because Shoal removes it from other requests.
    if (request.headers.has("x-shoal-attempt")) return record(request, env)
    if (request.method === "POST") return receive(request, env, context)
    return Response.json(await env.DONATIONS.get("total", "json") ?? { count: 0, cents: 0 })
  },

  // The schedule runs on one node, and adds up the donations.
  async scheduled(controller, env) {
    const total = { count: 0, cents: 0 }
    let page
    do {
      page = await env.DONATIONS.list({ prefix: "donation/", cursor: page?.cursor })
      total.count += page.keys.length
      for (const { metadata } of page.keys) total.cents += metadata.cents
    } while (!page.list_complete)
    await env.DONATIONS.put("total", JSON.stringify(total))
  }
}
