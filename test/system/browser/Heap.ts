/** Measures a node's heap across all threads after garbage collection. Requires `--inspect`. */
import { until } from "./Browser.ts"

interface Message {
  readonly id?: number
  readonly method?: string
  readonly params?: { readonly sessionId?: string; readonly message?: string }
  readonly result?: { readonly result?: { readonly value?: number } }
}

type Send = (method: string, params?: object) => Promise<Message>

/** Excludes machine code and bytecode, which V8 keeps compiling and discarding for minutes. */
const held = `process.getBuiltinModule("v8").getHeapSpaceStatistics()
  .filter((space) => !/code|trusted/.test(space.space_name))
  .reduce((sum, space) => sum + space.space_used_size, process.memoryUsage().external)`

export class Heap {
  readonly #socket: WebSocket
  readonly #open = new Map<string, (message: Message) => void>()
  readonly #threads = new Map<string, Send>()
  #lastId = 0

  private constructor(socket: WebSocket) {
    this.#socket = socket
    this.#threads.set("", (method, params) => this.#ask("", { method, params }))
    socket.addEventListener("message", ({ data }) => this.#heard(JSON.parse(String(data)) as Message))
  }

  /** Connects to the inspector address found in the node's stderr. */
  static async of(stderr: () => string): Promise<Heap> {
    const url = await until("the node can be inspected", () => Promise.resolve(/ws:\S+/.exec(stderr())?.[0]))
    const socket = new WebSocket(url)
    await new Promise((done) => socket.addEventListener("open", done))
    const heap = new Heap(socket)
    await heap.#ask("", { method: "NodeWorker.enable", params: { waitForDebuggerOnStart: false } })
    await until("its threads are known", () => Promise.resolve(heap.#threads.size > 1))
    return heap
  }

  #heard({ method, params, ...message }: Message): void {
    const sessionId = params?.sessionId ?? ""
    if (method === "NodeWorker.attachedToWorker") {
      this.#threads.set(sessionId, (method, params) => this.#ask(sessionId, { method, params }))
    } else if (method === "NodeWorker.detachedFromWorker") this.#threads.delete(sessionId)
    else if (method === "NodeWorker.receivedMessageFromWorker") {
      const inner = JSON.parse(params?.message ?? "{}") as Message
      this.#open.get(`${sessionId}/${inner.id}`)?.(inner)
    } else this.#open.get(`/${message.id}`)?.(message)
  }

  #ask(thread: string, call: { readonly method: string; readonly params?: object | undefined }): Promise<Message> {
    const id = ++this.#lastId
    const message = JSON.stringify({ id, ...call })
    return new Promise((done) => {
      const key = `${thread}/${id}`
      this.#open.set(key, (answer) => {
        this.#open.delete(key)
        done(answer)
      })
      this.#socket.send(
        thread === ""
          ? message
          : JSON.stringify({
            id: ++this.#lastId,
            method: "NodeWorker.sendMessageToWorker",
            params: { sessionId: thread, message }
          })
      )
    })
  }

  /** The size of the live data in bytes. The node must be idle, or the result includes new garbage. */
  async size(): Promise<number> {
    let sum = 0
    for (const send of this.#threads.values()) {
      await send("HeapProfiler.collectGarbage")
      await send("HeapProfiler.collectGarbage")
      const { result } = await send("Runtime.evaluate", { expression: held, returnByValue: true })
      sum += result?.result?.value ?? NaN
    }
    return sum
  }

  close(): void {
    this.#socket.close()
  }
}
