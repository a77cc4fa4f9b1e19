// Appends a message, and returns its ID. IDs count up from 1, without gaps.
export const append = (kv, text) =>
  kv.transaction(async (tx) => {
    const last = await tx.get("last", "json")
    const message = { id: (last?.id ?? 0) + 1, text }
    tx.put(`message/${message.id}`, JSON.stringify(message))
    tx.put("last", JSON.stringify(message))
    return message.id
  })

// Yields each message after the ID `seen`, in order, and then waits for more.
export async function* follow(kv, seen, signal) {
  for await (const last of kv.watch("last", { type: "json", signal })) {
    // A watch may skip values, so read any messages in between.
    while (last !== null && seen < last.id) {
      seen++
      yield seen === last.id ? last : await kv.get(`message/${seen}`, "json")
    }
  }
}
