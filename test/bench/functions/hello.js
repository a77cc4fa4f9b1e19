/** The benchmark function. Returns a greeting or echoes the request's JSON. */
export default async (request) => {
  if (request.method === "POST") {
    const value = await request.json()
    return new Response(JSON.stringify(value), { headers: { "content-type": "application/json", "x-fn": "hello" } })
  }
  return new Response("hello", { headers: { "x-fn": "hello" } })
}
