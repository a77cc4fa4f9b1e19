import { createHmac, timingSafeEqual } from "node:crypto"

const isSigned = (body, signature, secret) => {
  const expected = createHmac("sha256", secret).update(body).digest()
  const given = Buffer.from(signature, "hex")
  return given.length === expected.length && timingSafeEqual(given, expected)
}

// Accept only what the job can store: a key holds at most 512 bytes.
const isValid = ({ cents, id, name }) =>
  typeof id === "string" && /^[\w.:-]{1,200}$/.test(id) && Number.isSafeInteger(cents) && cents > 0 &&
  typeof (name ?? "") === "string"

// A job can run twice. Writing the same key again does no harm.
const record = async ({ cents, id, name }, env) => {
  await env.DONATIONS.put(`donation/${id}`, name ?? "", { metadata: { cents } })
  console.log(`recorded donation ${id}`)
  return new Response(null, { status: 204 })
}

export default {
  async fetch(request, env, context) {
    if (request.method !== "POST") {
      return Response.json(await env.DONATIONS.get("total", "json") ?? { count: 0, cents: 0 })
    }
    // Only jobs have this header, because Shoal removes it from other requests.
    if (request.headers.has("x-shoal-attempt")) return record(await request.json(), env)

    const body = await request.clone().text()
    const signature = request.headers.get("x-signature") ?? ""
    if (!isSigned(body, signature, env.WEBHOOK_SECRET)) return new Response("Invalid signature\n", { status: 401 })

    const donation = await request.json().catch(() => null)
    if (!donation || !isValid(donation)) return new Response("Invalid id, cents or name\n", { status: 422 })

    // The webhook stores a job and responds at once.
    await context.enqueue("donations", donation)
    return new Response("Accepted\n", { status: 202 })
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
