import fastify from "fastify"

const app = fastify()
app.get("/", { schema: { response: { 200: { type: "object", properties: { ok: { type: "boolean" } } } } } }, () => ({
  ok: true,
  left: "out"
}))

export default async () => {
  const { body, statusCode } = await app.inject("/")
  return new Response(body, { status: statusCode })
}
