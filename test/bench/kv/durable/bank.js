// Repeats one kind of operation, and responds with the number of attempts.
const pick = (accounts) => {
  const first = Math.floor(Math.random() * accounts)
  return [first, (first + 1) % accounts].map((account) => `account/${accounts}/${account}`)
}

const move = async (kv, keys) => {
  let attempts = 0
  await kv.transaction(async (tx) => {
    attempts++
    const balances = await Promise.all(keys.map((key) => tx.get(key)))
    keys.forEach((key, i) => tx.put(key, String(Number(balances[i]) + (i === 0 ? -1 : 1))))
  })
  return attempts
}

const operations = {
  put: (kv) => kv.put(`other/${pick(10_000)[0]}`, "1").then(() => 1),
  transfer: (kv) => move(kv, pick(10_000)),
  hot: (kv) => move(kv, pick(2))
}

export default async (request, { BANK }) => {
  const { operation, repeat } = await request.json()
  let attempts = 0
  for (let i = 0; i < repeat; i++) attempts += await operations[operation](BANK)
  return Response.json(attempts)
}
