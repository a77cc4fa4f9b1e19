/** Serves the static files that the gateway does not: pages without their extension, rewrites, error pages, and every
 * file of a project that has rules for its headers. */
import { parse as parseRange } from "range-parser"

export interface PublicFiles {
  readonly directory: URL
  /** The media type of each file, by its URL path. */
  readonly types: Readonly<Record<string, string>>
}

const tags = new Map<string, Promise<string>>()

const tagOf = async (blob: Blob): Promise<string> => {
  const hash = process.getBuiltinModule("node:crypto").createHash("sha256")
  for await (const chunk of blob.stream()) hash.update(chunk)
  return `"${hash.digest("base64url")}"`
}

/** `path` must be a key of `files.types`. */
export const send = async (files: PublicFiles, request: Request, path: string, status: number): Promise<Response> => {
  const location = process.getBuiltinModule("node:url").fileURLToPath(files.directory) + path.slice(1)
  const blob = await process.getBuiltinModule("node:fs").openAsBlob(location)
  const headers = new Headers({ "content-type": files.types[path] ?? "", "cache-control": "no-cache" })
  const respond = (part: Blob, status: number): Response => {
    headers.set("content-length", String(part.size))
    return new Response(request.method === "HEAD" ? null : part.stream(), { status, headers })
  }
  if (status !== 200) return respond(blob, status)
  if (!tags.has(path)) tags.set(path, tagOf(blob))
  const tag = await tags.get(path) ?? ""
  headers.set("etag", tag)
  headers.set("accept-ranges", "bytes")
  if (request.headers.get("if-none-match")?.includes(tag) === true) return new Response(null, { status: 304, headers })
  const wanted = (request.headers.get("if-range") ?? tag) === tag ? request.headers.get("range") : null
  const [range, ...others] = wanted?.startsWith("bytes=") === true ? parseRange(blob.size, wanted).ranges : []
  if (range === undefined || others.length > 0) return respond(blob, 200)
  headers.set("content-range", `bytes ${range.start}-${range.end}/${blob.size}`)
  return respond(blob.slice(range.start, range.end + 1), 206)
}
