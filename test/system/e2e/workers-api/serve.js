/** Runs the program that a request names. A program returns a response, or a value to report as JSON. */
export const serve = (programs) => async (request, env, context) => {
  const query = new URL(request.url).searchParams
  if (query.has("pid")) return Response.json(process.pid)
  const name = query.get("program")
  if (name === null) return Response.json(Object.keys(programs))

  const origin = request.headers.get("x-origin")
  /** Returns what the origin received. */
  const echo = async (init, input = `${origin}/echo`) => (await fetch(input, init)).json()
  try {
    const result = await programs[name]({ context, echo, env, origin, request })
    return result instanceof Response ? result : Response.json({ result })
  } catch (error) {
    return Response.json({ thrown: error.name })
  }
}

export const bytes = (text) => new TextEncoder().encode(text)

export const streamOf = (...chunks) =>
  new ReadableStream({
    start(controller) {
      for (const chunk of chunks) controller.enqueue(chunk)
      controller.close()
    }
  })
