/** Makes the content of an R2 object durable before its index refers to it. workerd only renames the file, so a power
 * failure could otherwise lose both the old content and the new. */
import type { Fetcher } from "./Fetcher.ts"

const chunkBytes = 65_536

interface Env {
  readonly BLOBS: Fetcher
  readonly SYNC: Fetcher
}

/** Reads the whole body even if the disk fills up, because the Worker's `put` would otherwise never end. */
const write = async (disk: Fetcher, request: Request): Promise<Response> => {
  const reader = request.body?.getReader({ mode: "byob" })
  if (reader === undefined) return disk.fetch(request)
  let reading: Promise<unknown> = Promise.resolve()
  // workerd allows one read at a time.
  const read = () => {
    const next = reading.then(() => reader.read(new Uint8Array(chunkBytes), { min: chunkBytes }))
    reading = next
    return next
  }
  const body = new ReadableStream({
    pull: async (into) => {
      const { done, value } = await read()
      if (value !== undefined && value.length > 0) into.enqueue(value)
      if (done) into.close()
    }
  })
  try {
    return await disk.fetch(request.url, { method: "PUT", body })
  } catch (error) {
    for (let isDone = false; !isDone;) isDone = (await read()).done
    throw error
  }
}

export const fetch = async (request: Request, { BLOBS, SYNC }: Env): Promise<Response> => {
  if (request.method !== "PUT") return BLOBS.fetch(request)
  const response = await write(BLOBS, request)
  const result = response.ok
    ? await SYNC.fetch(`http://node/r2${new URL(request.url).pathname}`, { method: "POST" })
    : response
  // Miniflare does not check the status.
  if (!result.ok) throw new Error(`cannot store the object: ${await result.text()}`)
  return response
}
