export default defineEventHandler(async (event) => {
  if (event.method === "GET") return { name: getCookie(event, "name") ?? "guest" }
  setCookie(event, "name", (await readBody(event)).name, { httpOnly: true })
  return sendRedirect(event, "/account", 303)
})
