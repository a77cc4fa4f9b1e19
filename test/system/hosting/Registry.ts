/** Debian's OCI registry, with an empty store and one user: `ci`, whose password is `opensesame`. */
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { waitUntil } from "../../tools/Waiting.ts"
import { freePort } from "./Calls.ts"

export const login = ["--username", "ci", "--password", "opensesame"] as const
const authorization = `Basic ${Buffer.from("ci:opensesame").toString("base64")}`
const hash = "$2b$05$HWrOCUJRWkH5QtesjebmuOjGPvcYsfHhniXBn1yR/vaDeHJpztKmC"

export interface Registry extends AsyncDisposable {
  readonly host: string
  /** The storage directory. */
  readonly store: string
  /** Calls the registry API and requires a successful status. */
  readonly ask: (
    path: string,
    options?: { readonly method?: string; readonly type?: string; readonly body?: Uint8Array }
  ) => Promise<Response>
}

export const start = async (folder: string): Promise<Registry> => {
  const host = `127.0.0.1:${await freePort()}`
  const store = Path.join(folder, "registry")
  const users = Path.join(folder, "users")
  const file = Path.join(folder, "registry.yml")
  Fs.writeFileSync(users, `ci:${hash}\n`)
  const config = {
    version: "0.1",
    log: { accesslog: { disabled: true }, level: "error" },
    storage: { filesystem: { rootdirectory: store } },
    auth: { htpasswd: { realm: "test", path: users } },
    http: { addr: host }
  }
  Fs.writeFileSync(file, JSON.stringify(config)) // JSON is valid YAML.
  const child = spawn("docker-registry", ["serve", file], { stdio: ["ignore", "ignore", "pipe"] })
  let said = ""
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    said = (said + text).slice(-2000)
  })
  const ended = new Promise<string>((resolve) => {
    child.once("error", () => resolve("install docker-registry, as `.ci/run` does"))
    child.once("close", () => resolve(said))
  })
  const ask: Registry["ask"] = async (path, { body, method = "GET", type = "application/octet-stream" } = {}) => {
    const headers = { authorization, "content-type": type }
    const url = new URL(path, `http://${host}`)
    const response = await fetch(url, {
      method,
      headers,
      ...(body === undefined ? {} : { body: new Uint8Array(body) })
    })
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`)
    return response
  }
  const failed = ended.then((words) => Promise.reject(new Error(`docker-registry failed to start: ${words}`)))
  await Promise.race([failed, waitUntil("the registry to answer", async () => (await ask("/v2/")).ok)])
  failed.catch(() => {})
  return {
    host,
    store,
    ask,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGKILL")
      await ended
    }
  }
}
