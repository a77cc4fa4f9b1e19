/** The simplest function: a default export that takes a Request and returns a Response.
 *
 * curl 'http://127.0.0.1:8080/function/hello?name=Ada'
 * Hello, Ada! */
export default (request: Request): Response => {
  const name = new URL(request.url).searchParams.get("name") ?? "world"
  return new Response(`Hello, ${name}!\n`)
}
