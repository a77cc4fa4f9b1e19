import { createHash } from "node:crypto"

const { API_KEY, NAME, UPSTREAM } = process.env

/** Identifies the function and the value of its secret, without revealing that value. */
export const reply = (value) => ({
  name: NAME,
  key: API_KEY === undefined ? null : createHash("sha256").update(API_KEY).digest("hex"),
  value
})

export const upstream = async (method, path) => {
  const response = await fetch(`${UPSTREAM}${path}`, { method, headers: { authorization: `Bearer ${API_KEY ?? "none"}` } })
  const text = await response.text()
  if (!response.ok) throw new Error(`the upstream answered ${response.status}: ${text}`)
  return text
}

/** Serves `GET /items/ID` with `read`, and `POST /orders` with `write`. */
export const serve = (read, write = (id) => upstream("PUT", `/orders/${id}`)) => async (request) => {
  if (request.method === "GET") return Response.json(reply(await read(Number(request.url.split("/").at(-1)))))
  const { id } = await request.json()
  await write(id)
  return Response.json(reply(`order ${id}`))
}
