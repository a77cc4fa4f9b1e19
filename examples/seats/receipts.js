export const enqueueReceipt = (context, id) =>
  context.enqueue("seats", { id }, { path: "/receipt", idempotencyKey: `receipt/${id}` })

// The job. It can run more than once, so the mail service must ignore a repeat.
export const sendReceipt = async (env, id) => {
  if (await env.SHOP.get(`unsent/${id}`) === null) return

  const body = await env.SHOP.get(`order/${id}`)
  const response = await fetch(env.MAIL_URL, { method: "POST", headers: { "idempotency-key": id }, body })
  if (!response.ok) throw new Error(`the mail service responded with ${response.status}`)
  await env.SHOP.delete(`unsent/${id}`)
}

// The schedule. It finds the orders whose handler stopped between its commit and its enqueue.
export const sweep = async (env, context) => {
  const { keys } = await env.SHOP.list({ prefix: "unsent/" })
  for (const { name } of keys) await enqueueReceipt(context, name.slice("unsent/".length))
}
