// Repeats one kind of request to a SQL database, or to the store.
const any = (count) => Math.floor(Math.random() * count)
const text = () => crypto.randomUUID().repeat(3)

const operations = {
  async read({ DB }, { users }) {
    const email = `user${any(users)}@example.com`
    const user = await DB.prepare("SELECT * FROM users WHERE email = ?").bind(email).first()
    if (user?.email !== email) throw new Error(`${email} is missing`)
  },
  insert: ({ DB }, { users }) => DB.prepare("INSERT INTO events (user, body) VALUES (?, ?)").bind(any(users), text()).run(),
  nothing: () => {},
  seed: ({ KV }) => KV.put("user", text()),
  async get({ KV }) {
    if (await KV.get("user") === null) throw new Error("the key is missing")
  },
  put: ({ KV }) => KV.put(`event/${any(1e9)}`, text()),
  exec: ({ DB }, { sql }) => DB.exec(sql)
}

export default async (request, env) => {
  const { operation, repeat = 1, ...options } = await request.json()
  for (let i = 0; i < repeat; i++) await operations[operation](env, options)
  return Response.json(repeat)
}
