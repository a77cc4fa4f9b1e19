/** An isolated test machine with its own network and registry. See `machine.sh`. */
import { type ChildProcess, execFile, spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { waitUntil } from "../../../tools/Waiting.ts"

/** Where commands run. */
export interface Host {
  /** The test's scratch directory. */
  readonly folder: string
  /** Runs a command and returns its output. Fails on a nonzero exit code. */
  readonly run: (command: string, ...args: ReadonlyArray<string>) => Promise<string>
  /** Starts a command that cannot outlive the machine. */
  readonly start: (command: string, ...args: ReadonlyArray<string>) => ChildProcess
}
export interface Machine extends AsyncDisposable, Host {}

const run = (command: string, args: ReadonlyArray<string>): Promise<string> =>
  new Promise((resolve, reject) => {
    execFile(command, args, { maxBuffer: 1 << 26 }, (error, stdout, stderr) => {
      if (error === null) resolve(stdout)
      else reject(new Error(`${args.join(" ")}: ${stdout}${stderr}`))
    })
  })
const begin = (command: string, args: ReadonlyArray<string>): ChildProcess =>
  spawn(command, args, { stdio: ["pipe", "pipe", "inherit"] })

/** The machine on which the test runs. */
export const here = (folder: string): Host => ({
  folder,
  run: (command, ...args) => run(command, args),
  start: (command, ...args) => begin(command, args)
})

/** Fails with installation advice if a required program is missing. */
export const need = (programs: ReadonlyArray<string>, remedy: string): void => {
  const folders = (process.env["PATH"] ?? "").split(":")
  const missing = programs.filter((name) => !folders.some((folder) => Fs.existsSync(Path.resolve(folder, name))))
  if (missing.length > 0) throw new Error(`this test needs ${missing.join(", ")}: ${remedy}`)
}

export const start = async (folder: string): Promise<Machine> => {
  need(["docker-registry", "openssl", "ip", "unshare"], "install what `.ci/run` installs")
  const child = spawn("sh", [Path.join(import.meta.dirname, "machine.sh"), folder], {
    stdio: ["ignore", "ignore", "inherit"]
  })
  const ended = new Promise((resolve) => child.once("close", resolve))
  const inside = () => {
    const pid = Fs.readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, "utf8").trim()
    // This variable makes Go programs trust the registry's certificate.
    return ["-t", pid, "-m", "-n", "-p", `--wd=${folder}`, "env", `SSL_CERT_FILE=${folder}/registry.crt`]
  }
  const on: Host = {
    folder,
    run: (command, ...args) => run("nsenter", [...inside(), command, ...args]),
    start: (command, ...args) => begin("nsenter", [...inside(), command, ...args])
  }
  const failed = ended.then(() => Promise.reject(new Error("the machine has ended")))
  const answers = ["--silent", "--fail", "--cacert", Path.join(folder, "registry.crt"), "https://registry.example/v2/"]
  await Promise.race([failed, waitUntil("the registry to answer", () => on.run("curl", ...answers))])
  failed.catch(() => {})
  return {
    ...on,
    [Symbol.asyncDispose]: async () => {
      child.kill("SIGKILL")
      await ended
    }
  }
}
