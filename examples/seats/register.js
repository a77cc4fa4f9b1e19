// Creates a user, unless another one has the address.
export const register = (kv, { id, email }) =>
  kv.transaction(async (tx) => {
    const address = `email/${email.toLowerCase()}`
    const owner = await tx.get(address)
    if (owner !== null) return owner === id

    tx.put(address, id)
    tx.put(`user/${id}`, JSON.stringify({ email }))
    return true
  })
