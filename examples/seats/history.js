// Returns a user's latest orders, and the cursor for the older ones.
export const latestOrders = async (kv, user, cursor) => {
  const prefix = `by-user/${encodeURIComponent(user)}/`
  const page = await kv.list({ prefix, reverse: true, values: "json", limit: 20, cursor })
  return { orders: page.keys.map(({ value }) => value), cursor: page.cursor }
}
