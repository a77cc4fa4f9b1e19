/** Drives one tab of headless Firefox over WebDriver BiDi, using only loopback. */
import { type ChildProcess, spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { Tab, until } from "./Tab.ts"

type Params = Readonly<Record<string, unknown>>

/** Without DNS, Firefox cannot reach its own services. */
const preferences = `user_pref("network.dns.disabled", true);\n`

const keys: Readonly<Record<string, string>> = { Enter: "\uE007", Tab: "\uE004" }

export class Firefox extends Tab {
  readonly #child: ChildProcess
  readonly #folder: string
  readonly #socket: WebSocket
  readonly #open = new Map<number, PromiseWithResolvers<Params>>()
  #context = ""
  #lastId = 0

  private constructor(child: ChildProcess, folder: string, socket: WebSocket) {
    super()
    this.#child = child
    this.#folder = folder
    this.#socket = socket
    socket.addEventListener("message", ({ data }) => {
      const { id, message, params, result, type } = JSON.parse(String(data))
      if (type === "event") this.said.push(JSON.stringify(params))
      else if (type === "success") this.#open.get(id)?.resolve(result)
      else this.#open.get(id)?.reject(new Error(message))
      this.#open.delete(id)
    })
  }

  static async start(): Promise<Firefox> {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-firefox-"))
    Fs.writeFileSync(Path.join(folder, "user.js"), preferences)
    const args = ["--headless", "--no-remote", "--profile", folder, "--remote-debugging-port", "0"]
    const child = spawn(process.env["FIREFOX"] ?? "firefox-esr", args, {
      stdio: ["ignore", "ignore", "pipe"],
      env: { ...process.env, HOME: folder }
    })
    let said = ""
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (said = (said + text).slice(-5000)))
    await once(child, "spawn")
    try {
      const url = await until("Firefox starts", () => Promise.resolve(/BiDi listening on (ws:\S+)/.exec(said)?.[1]))
      const socket = new WebSocket(`${url}/session`)
      await once(socket, "open")

      const firefox = new Firefox(child, folder, socket)
      await firefox.#send("session.new", { capabilities: {} })
      await firefox.#send("session.subscribe", { events: ["log.entryAdded"] })
      firefox.#context = String((await firefox.#send("browsingContext.create", { type: "tab" }))["context"])
      return firefox
    } catch (error) {
      child.kill("SIGKILL")
      throw error
    }
  }

  #send(method: string, params: Params): Promise<Params> {
    const id = ++this.#lastId
    const open = Promise.withResolvers<Params>()
    this.#open.set(id, open)
    this.#socket.send(JSON.stringify({ id, method, params }))
    return open.promise
  }

  async open(url: string): Promise<void> {
    await this.#send("browsingContext.navigate", { context: this.#context, url, wait: "complete" })
  }

  async reload(): Promise<void> {
    await this.#send("browsingContext.reload", { context: this.#context, wait: "complete" })
  }

  async run<A = unknown>(expression: string): Promise<A> {
    const { exceptionDetails, result } = await this.#send("script.evaluate", {
      expression: `(async () => JSON.stringify(await (${expression}) ?? null))()`,
      target: { context: this.#context },
      awaitPromise: true,
      userActivation: true
    })
    if (exceptionDetails !== undefined) throw new Error(JSON.stringify(exceptionDetails).slice(0, 2000))
    return JSON.parse((result as { readonly value: string }).value)
  }

  type(text: string): Promise<unknown> {
    const actions = Array.from(text).flatMap((value) => [{ type: "keyDown", value }, { type: "keyUp", value }])
    return this.#send("input.performActions", {
      context: this.#context,
      actions: [{ type: "key", id: "keys", actions }]
    })
  }

  async press(key: string): Promise<void> {
    await this.type(keys[key] ?? key)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const ended = once(this.#child, "exit")
    this.#child.kill("SIGKILL")
    await ended
    Fs.rmSync(this.#folder, { recursive: true, force: true, maxRetries: 10 })
  }
}
