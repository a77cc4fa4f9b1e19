/** Runs Podman with private storage. A substitute `node` image is built from Debian packages, so no registry is
 * needed. */
import { execFile, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import { waitUntil } from "../../tools/Waiting.ts"

const run = promisify(execFile)

export interface Podman extends AsyncDisposable {
  readonly run: (...args: ReadonlyArray<string>) => Promise<string>
  /** Starts the Docker API and returns its socket. */
  readonly serve: () => Promise<string>
  /** Flags that select the private storage. */
  readonly options: ReadonlyArray<string>
  /** Resource limit flags for starting containers. */
  readonly limits: ReadonlyArray<string>
}

/** Podman's defaults exceed what a restricted root user can set. */
const limits = ["--ulimit", "nofile=8192:8192", "--ulimit", "nproc=8192:8192"]

const remedy = "install podman, runc and mmdebstrap (`.ci/run` does), and run the tests as root"

export const start = async (folder: string): Promise<Podman> => {
  const state = Fs.mkdtempSync("/tmp/shoal-podman-") // This path is limited to 50 characters.
  // runc supports every cgroup layout.
  const own = ["--root", Path.join(folder, "store"), "--runroot", state, "--runtime", "runc"]
  const podman = async (...args: ReadonlyArray<string>) => {
    const { stderr, stdout } = await run("podman", [...own, ...args])
    return stdout + stderr
  }
  try {
    await podman("info")
  } catch (error) {
    throw new Error(`podman does not work here: ${String(error)}; ${remedy}`)
  }
  let end = () => Promise.resolve()
  const serve = async (): Promise<string> => {
    const socket = Path.join(state, "api.sock")
    const child = spawn("podman", [...own, "system", "service", "--time", "0", `unix://${socket}`], { stdio: "ignore" })
    const ended = new Promise<void>((resolve) => child.once("close", () => resolve()))
    end = () => {
      child.kill()
      return ended
    }
    await waitUntil("podman to listen", () => Fs.existsSync(socket))
    return socket
  }
  return {
    run: podman,
    serve,
    options: own,
    limits,
    [Symbol.asyncDispose]: async () => {
      await end()
      await podman("rm", "--all", "--force", "--time", "0")
      await podman("rmi", "--all", "--force")
      Fs.rmSync(state, { recursive: true, force: true })
    }
  }
}

const packages = ["base-files", "coreutils", "dash", "libatomic1", "libstdc++6", "tini"]

/** Makes the image `localhost/node`. */
export const importNode = async (podman: Podman, folder: string): Promise<void> => {
  const file = Path.join(folder, "node.tar")
  const merged = "--hook-dir=/usr/share/mmdebstrap/hooks/merged-usr"
  const node = `--extract-hook=install -D '${process.execPath}' "$1/usr/local/bin/node"`
  const how = ["--variant=extract", "--mode=root", merged, node, `--include=${packages.join(",")}`]
  await run("mmdebstrap", [...how, "bookworm", file])
  await podman.run("import", "--quiet", file, "localhost/node")
}
