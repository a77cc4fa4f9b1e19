/** A call for a hashed asset that only another version of an app has.
 *
 * The live app still receives the request, so that its authentication applies. Only a 404 is replaced by the file. */
import type * as Hop from "../forward/Hop.ts"
import { HttpCall, type Options } from "../http/HttpCall.ts"
import type * as ResponseHeadCache from "../http/ResponseHeadCache.ts"

export class RecentAssetCall extends HttpCall {
  readonly #sendFile: () => void
  #isMissing = false

  constructor(options: Options, sendFile: () => void) {
    super(options)
    this.#sendFile = sendFile
  }

  protected override take(head: ResponseHeadCache.Head | undefined, execution: Hop.ExecutionInfo | undefined): boolean {
    this.#isMissing = head?.status === 404
    return this.#isMissing || super.take(head, execution)
  }

  protected override data(chunk: Uint8Array): boolean {
    return this.#isMissing || super.data(chunk)
  }

  override finish(trailer: Uint8Array): void {
    if (this.#isMissing) this.#sendFile()
    else super.finish(trailer)
  }
}
