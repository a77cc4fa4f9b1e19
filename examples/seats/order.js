// Sells a seat once for each order ID. Returns the order, or null if the seats are sold out.
export const placeOrder = (kv, { id, user }) =>
  kv.transaction(async (tx) => {
    const existing = await tx.get(`order/${id}`, "json")
    if (existing !== null) return existing
    if (Number(await tx.get("seats")) < 1) return null

    const order = { id, user, placedAt: new Date().toISOString() }
    tx.increment("seats", -1)
    tx.put(`order/${id}`, JSON.stringify(order))
    tx.put(`by-user/${encodeURIComponent(user)}/${order.placedAt}/${id}`, JSON.stringify(order))
    tx.put(`unsent/${id}`, "")
    return order
  })
