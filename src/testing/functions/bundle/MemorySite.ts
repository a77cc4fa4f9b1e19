/** Serves static files with the gateway's own file server, without a socket. */
import type { IncomingHttpHeaders } from "node:http"
import * as Path from "node:path"
import { Writable } from "node:stream"
import type * as Link from "../../../contract/protocol/Link.ts"
import type { Files } from "../../../platform/declaration/BuildReport.ts"
import type * as CallError from "../../../runtime/gateway/dispatch/CallError.ts"
import { keepsPrefix } from "../../../runtime/gateway/ingress/Mount.ts"
import type { Match } from "../../../runtime/gateway/ingress/RouteTable.ts"
import { type FileExchange, StaticSites } from "../../../runtime/gateway/ingress/StaticSites.ts"
import { Workspace } from "./Workspace.ts"

export interface Visit {
  readonly callId: string
  readonly url: string
  readonly request: { readonly method: string; readonly headers: IncomingHttpHeaders }
  readonly refuse: (reason: CallError.Reason, detail?: CallError.Detail) => Response
}

/** Collects a whole response. */
class Recorder extends Writable {
  headersSent = false
  statusCode = 200
  readonly headers = new Headers()
  readonly chunks: Array<Buffer> = []

  writeHead(status: number, fields: ReadonlyArray<string>): void {
    this.headersSent = true
    this.statusCode = status
    for (let at = 0; at < fields.length; at += 2) this.headers.append(fields[at] ?? "", fields[at + 1] ?? "")
  }

  parts(): Writable {
    return this
  }

  override _write(chunk: Buffer, _: BufferEncoding, done: () => void): void {
    // The file server reuses its buffer.
    this.chunks.push(Buffer.from(chunk))
    done()
  }
}

export class MemorySite {
  readonly #workspace = new Workspace()
  readonly #manifest: Link.Version
  readonly #server: StaticSites

  constructor(manifest: Link.Version, { entry, files }: Files) {
    const extract = async (_: Link.Version, directory?: string): Promise<string> => {
      this.#workspace.add(files.filter(({ path }) => path.startsWith(directory ?? "")))
      return Path.join(this.#workspace.root, directory ?? entry)
    }
    this.#manifest = manifest
    this.#server = new StaticSites({
      self: "test",
      metrics: { record: () => {} },
      dispatcher: {
        now: () => 0,
        functions: { entries: new Map() },
        local: { bundle: extract, repair: async () => false }
      }
    })
  }

  /** Resolves to undefined if the function must handle the request. */
  async serve(visit: Visit, match: Match): Promise<Response | undefined> {
    const response = new Recorder()
    let refusal: Response | undefined
    const exchange: FileExchange = {
      ...visit,
      response,
      finishHead: () => {},
      error: (reason, detail) => void (refusal = visit.refuse(reason, detail)),
      answer: (status, type, body, fields) => {
        const length = String(Buffer.byteLength(body))
        response.writeHead(status, [
          "Content-Type",
          type,
          "Content-Length",
          length,
          "X-Call-Id",
          visit.callId,
          ...fields ?? []
        ])
        response.end(body)
      }
    }
    const rollout = { peer: undefined, counted: undefined }
    await this.#server.serve({
      ...rollout,
      exchange,
      manifest: this.#manifest,
      url: match.url,
      keepsPrefix: keepsPrefix(this.#manifest.options, match),
      base: () => match.base,
      arrivedAt: 0,
      call: () => {}
    })
    if (!response.headersSent) return refusal

    const { chunks, headers, statusCode: status } = response
    const hasBody = visit.request.method !== "HEAD" && status !== 304
    return new Response(hasBody ? Buffer.concat(chunks) : null, { status, headers })
  }

  close(): void {
    this.#workspace.remove()
  }
}
