/** Makes the content of an R2 object durable before its index refers to it. workerd only renames the file, so a power
 * failure could otherwise lose both the old content and the new. */
import type { Fetcher } from "./Fetcher.ts"

interface Env {
  readonly BLOBS: Fetcher
  readonly SYNC: Fetcher
}

export const fetch = async (request: Request, { BLOBS, SYNC }: Env): Promise<Response> => {
  const response = await BLOBS.fetch(request)
  if (request.method !== "PUT") return response
  const result = response.ok
    ? await SYNC.fetch(`http://node/r2${new URL(request.url).pathname}`, { method: "POST" })
    : response
  // Miniflare does not check the status.
  if (!result.ok) throw new Error(`cannot store the object: ${await result.text()}`)
  return response
}
