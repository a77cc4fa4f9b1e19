import Http from "node:http"

/** Answers each request with the JSON of `handle(body)`, or with null if it has no body. */
export const serve = (handle) =>
  Http.createServer(async (request, response) => {
    try {
      const text = (await request.toArray()).join("")
      response.end(JSON.stringify(text === "" ? null : await handle(JSON.parse(text))))
    } catch (error) {
      response.writeHead(500).end(String(error))
    }
  }).listen(Number(process.env.PORT), "127.0.0.1")
