/** Calls a function continuously and counts lost calls: refused connections, resets, timeouts and platform 5xx
 * errors.
 *
 * Half of the clients use keep-alive. Every other call is a POST, which is never retried. */
import * as Http from "node:http"
import { setTimeout as sleep } from "node:timers/promises"

export type Loss = "refused" | "reset" | "timeout" | "platform"

export interface Call {
  readonly startedAt: number
  readonly status: number
  readonly version: string
  readonly body: string
}

/** Long enough for any test call on a busy machine. */
const patienceMs = 60_000

const isPlatform = (body: string): boolean => {
  try {
    const { component, reason } = JSON.parse(body) as Readonly<Record<string, unknown>>
    return typeof component === "string" && typeof reason === "string"
  } catch {
    return false
  }
}

const lossOf = (error: NodeJS.ErrnoException): Loss =>
  error.code === "ECONNREFUSED" ? "refused" : error.message === "late" ? "timeout" : "reset"

const send = (url: string, agent: Http.Agent | false, method: string): Promise<Call | Loss> =>
  new Promise((done) => {
    const startedAt = performance.now()
    const failed = (error: NodeJS.ErrnoException) => done(lossOf(error))
    const request = Http.request(url, { agent, method }, (response) => {
      let body = ""
      response.setEncoding("utf8").on("data", (text: string) => (body += text)).on("error", failed)
      response.on("end", () => {
        const { headers, statusCode: status = 0 } = response
        if (status >= 500 && isPlatform(body)) return done("platform")
        done({ startedAt, status, version: String(headers["x-shoal-version"]), body })
      })
    })
    request.setTimeout(patienceMs, () => request.destroy(new Error("late")))
    request.on("error", failed)
    request.end(method === "POST" ? "{}" : undefined)
  })

export class Load {
  readonly lost: Record<Loss, number> = { refused: 0, reset: 0, timeout: 0, platform: 0 }
  answered = 0
  private isRunning = true
  readonly #clients: ReadonlyArray<Promise<void>>

  /** `onCall` receives every response. `restMs` is each client's delay between calls. */
  constructor(
    urls: ReadonlyArray<string>,
    options: { readonly clients: number; readonly restMs?: number; readonly onCall?: (call: Call) => void }
  ) {
    const client = async (n: number): Promise<void> => {
      const agent = n % 2 === 0 ? new Http.Agent({ keepAlive: true, maxSockets: 1 }) : false
      for (let i = n; this.isRunning; i++) {
        const answer = await send(urls[i % urls.length] ?? "", agent, i % 4 < 2 ? "GET" : "POST")
        if (typeof answer === "string") this.lost[answer]++
        else {
          this.answered++
          options.onCall?.(answer)
        }
        await sleep(options.restMs ?? 5)
      }
      if (agent !== false) agent.destroy()
    }
    this.#clients = Array.from({ length: options.clients }, (_, n) => client(n))
  }

  async stop(): Promise<void> {
    this.isRunning = false
    await Promise.all(this.#clients)
  }
}

export const none: Readonly<Record<Loss, number>> = { refused: 0, reset: 0, timeout: 0, platform: 0 }
