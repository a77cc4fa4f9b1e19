/** Drives headless Chromium over the DevTools protocol, using only loopback. */
import { type ChildProcess, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { setTimeout as sleep } from "node:timers/promises"
import { Tab, until } from "./Tab.ts"

export { until }

type Params = Readonly<Record<string, unknown>>

interface Reply {
  readonly id?: number
  readonly sessionId?: string
  readonly method?: string
  readonly params?: Params
  readonly result?: Params
  readonly error?: { readonly message: string }
}

const flags = [
  "--headless=new",
  "--remote-debugging-port=0",
  "--no-first-run",
  "--no-default-browser-check",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-domain-reliability",
  "--disable-extensions",
  "--disable-sync",
  "--disable-dev-shm-usage",
  "--disable-gpu",
  "--hide-scrollbars",
  "--force-color-profile=srgb",
  "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost, EXCLUDE *.localhost",
  // The sandbox is unavailable as root, and the tests open only their own pages.
  ...process.getuid?.() === 0 ? ["--no-sandbox"] : []
]

const program = (): string => {
  const places = ["/usr/bin/chromium", "/usr/bin/chromium-browser", "/usr/bin/google-chrome"]
  const found = process.env["CHROMIUM"] ?? places.find((place) => Fs.existsSync(place))
  if (found === undefined) {
    throw new Error("this test needs chromium: apt-get install chromium, or name it with CHROMIUM")
  }
  return found
}

export class Browser {
  readonly #child: ChildProcess
  readonly #folder: string
  readonly #socket: WebSocket
  readonly #open = new Map<number, PromiseWithResolvers<Params>>()
  readonly #listeners = new Map<string, (reply: Reply) => void>()
  #lastId = 0

  private constructor(child: ChildProcess, folder: string, socket: WebSocket) {
    this.#child = child
    this.#folder = folder
    this.#socket = socket
    socket.addEventListener("message", ({ data }) => {
      const reply = JSON.parse(String(data)) as Reply
      if (reply.id === undefined) return this.#listeners.get(reply.sessionId ?? "")?.(reply)
      const open = this.#open.get(reply.id)
      this.#open.delete(reply.id)
      if (reply.error === undefined) open?.resolve(reply.result ?? {})
      else open?.reject(new Error(reply.error.message))
    })
  }

  /** `overrides` are flags that take precedence over the defaults. */
  static async start(overrides: ReadonlyArray<string> = []): Promise<Browser> {
    const folder = Fs.mkdtempSync(Path.join(Os.tmpdir(), "shoal-browser-"))
    const child = spawn(program(), [...flags, ...overrides, `--user-data-dir=${folder}`, "about:blank"], {
      stdio: ["ignore", "ignore", "pipe"],
      env: { ...process.env, HOME: folder, LANG: "en_GB.UTF-8", TZ: "UTC" }
    })
    let said = ""
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (said = (said + text).slice(-5000)))
    try {
      const url = await until("the browser starts", () => {
        if (child.exitCode !== null) throw new Error(said)
        return Promise.resolve(/DevTools listening on (ws:\S+)/.exec(said)?.[1])
      })
      const socket = new WebSocket(url)
      await new Promise((done, failed) => {
        socket.addEventListener("open", done)
        socket.addEventListener("error", () => failed(new Error("no connection to the browser")))
      })
      return new Browser(child, folder, socket)
    } catch (error) {
      child.kill("SIGKILL")
      throw error
    }
  }

  send(method: string, params: Params = {}, sessionId?: string): Promise<Params> {
    const id = ++this.#lastId
    const open = Promise.withResolvers<Params>()
    this.#open.set(id, open)
    this.#socket.send(JSON.stringify({ id, method, params, ...(sessionId === undefined ? {} : { sessionId }) }))
    return open.promise
  }

  /** Opens a new page, or attaches to an existing target. */
  async page(target?: string): Promise<Page> {
    const targetId = target ?? String((await this.send("Target.createTarget", { url: "about:blank" }))["targetId"])
    const { sessionId } = await this.send("Target.attachToTarget", { targetId, flatten: true })
    const page = new Page(this, String(sessionId), targetId)
    this.#listeners.set(String(sessionId), (reply) => page.heard(reply.method ?? "", reply.params ?? {}))
    await Promise.all(["Page", "Runtime", "Log", "Network"].map((domain) => page.send(`${domain}.enable`)))
    return page
  }

  /** Lists the open pages. */
  async targets(): Promise<ReadonlyArray<string>> {
    const { targetInfos } = await this.send("Target.getTargets")
    const all = targetInfos as ReadonlyArray<{ readonly targetId: string; readonly type: string }>
    return all.filter(({ type }) => type === "page").map(({ targetId }) => targetId)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const ended = new Promise((done) => this.#child.once("exit", done))
    this.#child.kill("SIGKILL")
    await ended
    await until("its folder is free", () => {
      Fs.rmSync(this.#folder, { recursive: true, force: true })
      return Promise.resolve(true)
    })
  }
}

export interface Look {
  readonly width: number
  readonly height: number
  readonly dark?: boolean
  readonly phone?: boolean
  /** Turns off animations, which are expensive without a GPU. */
  readonly still?: boolean
}

interface Received {
  readonly status: number
  readonly url: string
}

/** An element as a screen reader announces it. */
export interface Accessible {
  readonly role: string
  readonly name: string
}

export class Page extends Tab {
  readonly #browser: Browser
  readonly #session: string
  readonly target: string
  /** The requested URLs. */
  readonly requests: Array<string> = []
  readonly responses: Array<Received> = []

  constructor(browser: Browser, session: string, target: string) {
    super()
    this.#browser = browser
    this.#session = session
    this.target = target
  }

  heard(method: string, params: Params): void {
    if (method === "Network.requestWillBeSent") this.requests.push((params["request"] as { readonly url: string }).url)
    if (method === "Network.responseReceived") {
      const { status, url } = params["response"] as Received
      this.responses.push({ status, url })
    }
    if (method === "Fetch.requestPaused") {
      // This fails if the page has already abandoned the request.
      this.send("Fetch.failRequest", { requestId: params["requestId"], errorReason: "ConnectionReset" }).catch(() => {})
    }
    if (method === "Runtime.exceptionThrown" || method === "Log.entryAdded" || method === "Runtime.consoleAPICalled") {
      this.said.push(JSON.stringify(params))
    }
  }

  send(method: string, params: Params = {}): Promise<Params> {
    return this.#browser.send(method, params, this.#session)
  }

  async open(url: string): Promise<void> {
    await this.send("Page.navigate", { url })
    await until(`${url} is loaded`, () => this.run("document.readyState === \"complete\""))
  }

  async reload(): Promise<void> {
    await this.run("window.isOld = true")
    await this.send("Page.reload")
    await until("the page is loaded again", () => this.run("!window.isOld && document.readyState === \"complete\""))
  }

  async run<A = unknown>(expression: string): Promise<A> {
    const { exceptionDetails, result } = await this.send("Runtime.evaluate", {
      expression,
      awaitPromise: true,
      returnByValue: true,
      userGesture: true
    })
    if (exceptionDetails !== undefined) throw new Error(JSON.stringify(exceptionDetails).slice(0, 2000))
    return (result as { readonly value: A }).value
  }

  type(text: string): Promise<unknown> {
    return this.send("Input.insertText", { text })
  }

  async press(key: string, code = 0): Promise<void> {
    const text = key === "Enter" ? { text: "\r" } : key === " " ? { text: " " } : {}
    const event = { key, code: key === " " ? "Space" : key, windowsVirtualKeyCode: code, ...text }
    await this.send("Input.dispatchKeyEvent", { type: "keyDown", ...event })
    await this.send("Input.dispatchKeyEvent", { type: "keyUp", ...event })
  }

  /** Double-clicks with the mouse. `pauseMs` lets the page change between the two clicks. */
  async doubleClick(name: string, pauseMs: number, selector?: string): Promise<void> {
    const { x, y } = await this.locate(name, selector)
    for (const clickCount of [1, 2]) {
      for (const type of ["mousePressed", "mouseReleased"]) {
        await this.send("Input.dispatchMouseEvent", { type, x, y, button: "left", clickCount })
      }
      await sleep(pauseMs)
    }
  }

  /** Fails requests to URLs that match a pattern, in which `*` is a wildcard, until the result is disposed of. At the
   * `Request` stage, the server gets nothing. At `Response`, it has handled the request. Open streams continue. */
  async lose(stage: "Request" | "Response", ...patterns: ReadonlyArray<string>): Promise<AsyncDisposable> {
    await this.send("Fetch.enable", { patterns: patterns.map((urlPattern) => ({ urlPattern, requestStage: stage })) })
    return { [Symbol.asyncDispose]: async () => void await this.send("Fetch.disable") }
  }

  /** Returns the role and the name that the browser has computed for the focused element. */
  async focused(): Promise<Accessible> {
    const { result } = await this.send("Runtime.evaluate", { expression: "document.activeElement" })
    const { objectId } = result as { readonly objectId: string }
    const { nodes } = await this.send("Accessibility.getPartialAXTree", { objectId, fetchRelatives: false })
    const [node] = nodes as ReadonlyArray<Partial<Record<keyof Accessible, { readonly value: string }>>>
    return { role: node?.role?.value ?? "", name: node?.name?.value ?? "" }
  }

  /** Waits for the next response with this status from a URL that contains `part`. */
  gets(status: number, part: string): Promise<unknown> {
    const start = this.responses.length
    const isMatch = (response: Received) => response.status === status && response.url.includes(part)
    return until(`${part} gets ${status}`, () => Promise.resolve(this.responses.slice(start).some(isMatch)))
  }

  async look({ dark = false, height, phone = false, still = false, width }: Look): Promise<void> {
    await this.send("Emulation.setDeviceMetricsOverride", {
      width,
      height,
      deviceScaleFactor: phone ? 2 : 1,
      mobile: phone
    })
    await this.send("Emulation.setEmulatedMedia", {
      features: [
        { name: "prefers-color-scheme", value: dark ? "dark" : "light" },
        { name: "prefers-reduced-motion", value: still ? "reduce" : "no-preference" }
      ]
    })
  }

  /** Takes a screenshot of the full page or the viewport. */
  async picture(isWhole = true): Promise<Buffer> {
    const { data } = await this.send("Page.captureScreenshot", { format: "png", captureBeyondViewport: isWhole })
    return Buffer.from(String(data), "base64")
  }

  close(): Promise<unknown> {
    return this.#browser.send("Target.closeTarget", { targetId: this.target })
  }
}
