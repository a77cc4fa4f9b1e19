export const GET = (request) =>
  Response.json({ name: decodeURIComponent(/\bname=([^;]*)/.exec(request.headers.get("cookie"))?.[1] ?? "guest") })

export const POST = async (request) => {
  const cookie = `name=${encodeURIComponent((await request.formData()).get("name"))}; Path=/; HttpOnly`
  return new Response(null, { status: 303, headers: { location: "/account", "set-cookie": cookie } })
}
