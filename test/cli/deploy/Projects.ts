/** Bundles a project as `shoal deploy` does, and runs it in a real executor. */
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Bundler from "../../../src/bundler/Bundler.ts"
import * as DeployBundle from "../../../src/cli/deploy/DeployBundle.ts"
import { Session } from "../../../src/cli/Session.ts"
import * as ExecutorPool from "../../../src/runtime/executor/pool/ExecutorPool.ts"
import * as Project from "../../bundler/Project.ts"
import * as Calls from "../../runtime/executor/Calls.ts"
import * as Sessions from "../fixtures/Sessions.ts"
import * as Agreement from "../init/Agreement.ts"

export type Files = Record<string, string | Uint8Array | object>

export interface Sent {
  readonly headers?: Record<string, string>
  readonly body?: string | Uint8Array
}

const run = async <A, E>(effect: Effect.Effect<A, E, Session>) => {
  const { printed, session } = Sessions.make()
  const real = { ...session, loadBundler: Effect.succeed(Bundler) }
  return { printed, value: await Effect.runPromise(Effect.provideService(effect, Session, real)) }
}

export const make = () => {
  const [folder, log] = [Calls.folder(), Calls.lines()]
  let pool: ReturnType<typeof ExecutorPool.make> | undefined
  const write = (files: Files): string => {
    const directory = Path.join(Fs.mkdtempSync(Path.join(Fs.realpathSync(folder.path), "project-")), "shop")
    const encode = (content: Files[string]) =>
      typeof content === "string" || content instanceof Uint8Array ? content : JSON.stringify(content)
    Project.write(directory, Object.fromEntries(Object.entries(files).map(([name, each]) => [name, encode(each)])))
    return directory
  }
  /** Returns the bundle, and the plan and the warnings that a deploy prints. */
  const bundle = async (directory: string, flags: DeployBundle.Flags = {}) => {
    const { printed, value: [bundled] } = await run(DeployBundle.makeAll([directory], flags))
    if (bundled === undefined) throw new Error("nothing was bundled")
    return { ...bundled, printed: printed.stderr.replaceAll(`${directory}/`, "") }
  }
  const start = async (directory: string, flags: DeployBundle.Flags = {}) => {
    const bundled = await bundle(directory, flags)
    const { assets, code } = bundled
    const root = write(assets === undefined ? { "bundle.mjs": code } : Project.filesOf({ assets }))
    const bundlePath = Path.join(root, assets === undefined ? "bundle.mjs" : Project.indexOf({ assets }).entry)
    pool ??= ExecutorPool.make({ onLog: log.onLog })
    const changes = { bundlePath, env: bundled.settings.env, limits: { memoryMb: 512 } }
    const instance = await pool.start(Calls.spec(Path.basename(Path.dirname(root)), changes))
    /** `line` is a method and a URL, or only a URL. */
    const call = async (line: string, { body, headers = {} }: Sent = {}) => {
      const [url = "", method = "GET"] = line.split(" ").reverse()
      const bytes = body === undefined ? undefined : Buffer.from(body)
      const reply = await Calls.call(instance, url, {
        method,
        origin: "http://shop.test",
        client: "192.0.2.7",
        headers: Object.entries({ host: "shop.test", ...bytes && { "content-length": `${bytes.length}` }, ...headers }),
        ...bytes && { body: bytes }
      })
      const fields = new Headers(reply.headers.map(([name, value]): [string, string] => [name, value]))
      return { ...reply, headers: fields, status: reply.error === undefined ? reply.status : 500 }
    }
    const text = async (line: string, sent?: Sent): Promise<string> => {
      const { body, error, headers, status } = await call(line, sent)
      return `${status} ${error?.message ?? headers.get("location") ?? body}`.trim()
    }
    return { ...bundled, instance, call, text }
  }
  return {
    log,
    write,
    bundle,
    start,
    /** Runs `shoal init`, and returns what it printed and wrote. */
    init: async (directory: string, flags: Agreement.Flags = {}) => {
      const printed = await Effect.runPromise(Agreement.init(directory, flags))
      const text = Fs.readFileSync(Path.join(directory, "function.json"), "utf8")
      return {
        printed: printed.stdout + printed.stderr,
        stderr: printed.stderr,
        text,
        settings: JSON.parse(text.replace(/^\s*\/\/.*/gm, ""))
      }
    },
    close: async () => {
      await pool?.close()
      for (const path of Fs.globSync(Path.join(Fs.realpathSync(folder.path), "project-*/shop"))) {
        await Effect.runPromise(Project.checkInit(path))
      }
      folder.remove()
    }
  }
}

/** Returns the message of the error that a promise rejects with. */
export const failure = (promise: Promise<unknown>): Promise<string> =>
  promise.then(() => "succeeded", (error: Error) => error.message)
