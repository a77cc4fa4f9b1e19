/** Finds bubblewrap, and learns what it supports on this machine by running it. */
import { execFile } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import type { Isolation } from "../../../contract/protocol/Isolation.ts"
import * as Cgroup from "./Cgroup.ts"
import * as KnownSupport from "./KnownSupport.ts"
import * as NameFiles from "./NameFiles.ts"
import * as NamespaceFilter from "./NamespaceFilter.ts"
import { type Command, type Profile, Sandbox } from "./Sandbox.ts"
import * as SystemMounts from "./SystemMounts.ts"

const timeoutMs = 30_000
const maxOutput = 4096
const sharedMemoryBytes = 64 * 1024 * 1024
const install = "install bubblewrap 0.6 or later (apt install bubblewrap, or dnf install bubblewrap)"

const find = async (): Promise<Pick<Profile, "program" | "isLegacy">> => {
  if (process.platform !== "linux") throw new Error("it works only on Linux")
  const program = (process.env["PATH"] ?? "/usr/local/bin:/usr/bin:/bin").split(":")
    .map((directory) => Path.join(directory, "bwrap")).find((path) => Path.isAbsolute(path) && Fs.existsSync(path))
  if (program === undefined) throw new Error(`bwrap is not in PATH; ${install}`)
  if (KnownSupport.inherited !== undefined) return { program, isLegacy: KnownSupport.inherited.isLegacy }
  const { stdout } = await promisify(execFile)(program, ["--help"], { env: {}, timeout: timeoutMs })
  const isLegacy = !stdout.includes("--disable-userns")
  // This option is new in 0.6.
  if (isLegacy && !stdout.includes("--add-seccomp")) throw new Error(`${program} is too old; ${install}`)
  if (isLegacy && NamespaceFilter.make(process.arch) === undefined) {
    throw new Error(`${program} is too old for ${process.arch}; install bubblewrap 0.8 or later`)
  }
  return { program, isLegacy }
}

const sysctl = (name: string): string | undefined => {
  const path = `/proc/sys/${name.replaceAll(".", "/")}`
  return Fs.existsSync(path) ? Fs.readFileSync(path, "utf8").trim() : undefined
}

/** Explains how to allow sandboxes, given a way to read the kernel's settings. */
export const remedy = (read: (name: string) => string | undefined): string => {
  const disabled = ["user.max_user_namespaces", "kernel.unprivileged_userns_clone"].find((name) => read(name) === "0")
  if (disabled !== undefined) return `user namespaces are disabled; enable them with the sysctl ${disabled}`
  return read("kernel.apparmor_restrict_unprivileged_userns") === "1"
    ? "AppArmor restricts user namespaces; install the profile from the AppArmor section of docs/reference/security.md"
    : "allow the node to create user, PID and mount namespaces and to mount /proc. Under systemd, run " +
      "`shoal service install` again with --isolation required. In a container, relax its security profile"
}

/** Runs a command in `sandbox` and closes it. Resolves to the error output if the command fails. */
export const attempt = async (
  sandbox: Sandbox,
  args: ReadonlyArray<string>,
  env: Command["env"] = {}
): Promise<string | undefined> => {
  try {
    const child = sandbox.spawn({ args, cwd: "/tmp", env, stdio: ["ignore", "ignore", "pipe"], memoryMb: 128 })
    let output = ""
    child.stderr?.on("data", (data: Buffer) => output = (output + data.toString()).slice(0, maxOutput))
    const [code] = await once(child, "close", { signal: AbortSignal.timeout(timeoutMs) })
    return code === 0 ? undefined : output.trim() || `it exited with ${code ?? child.signalCode}`
  } finally {
    await sandbox.close()
  }
}

/** Overlays need bubblewrap 0.11, and a file system that can record a replaced directory. */
const supportsOverlay = async (profile: Profile): Promise<boolean> => {
  const sandbox = new Sandbox(profile)
  const layers = ["lower", "upper", "work"].map((name) => sandbox.makeDirectory(name))
  sandbox.makeDirectory("lower/old")
  sandbox.mounts.push("--overlay-src", ...layers.toSpliced(1, 0, "--overlay"), "/app")
  return await attempt(sandbox, ["/bin/sh", "-c", "rmdir /app/old && mkdir /app/old"]) === undefined
}

/** A database that authenticates by peer credentials expects the real name. */
const userName = (): string => {
  try {
    return Os.userInfo().username
  } catch {
    return "shoal" // The user has no name.
  }
}

/** Describes the node's user, which may be missing from the host's own file, as under systemd's `DynamicUser`. */
const writePasswd = (cache: string): string => {
  const path = Path.join(cache, ".sandbox-passwd")
  const uid = process.getuid?.()
  Fs.mkdirSync(cache, { recursive: true, mode: 0o700 })
  Fs.writeFileSync(path, `${userName()}:x:${uid}:${process.getgid?.()}::/tmp:/bin/sh\n`)
  return path
}

const claimCgroup = (): string => {
  try {
    return Cgroup.claim()
  } catch (cause) {
    const needs = "it needs cgroup v2 and `Delegate=memory pids` in its systemd unit"
    throw new Error(`the node cannot manage its cgroup (${String(cause)}); ${needs}`, { cause })
  }
}

/** Rejects with the cause and the remedy if sandboxes do not work. */
export const probe = async ({ cgroup, dataDir, grants, hidden }: Isolation): Promise<Profile> => {
  const { isLegacy, program } = await find()
  const cache = Path.resolve(dataDir, "folders")
  const { args: system, covered } = SystemMounts.make(SystemMounts.paths(), hidden)
  const args = [
    ["--unshare-user", "--unshare-pid", "--unshare-ipc", "--unshare-cgroup-try"],
    ["--cap-drop", "ALL", "--clearenv", "--proc", "/proc"],
    // Even without capabilities, root owns the kernel's files in /proc.
    process.getuid?.() === 0 ? ["--remount-ro", "/proc"] : [],
    ["--dev", "/dev"],
    isLegacy ? [] : ["--disable-userns", "--size", String(sharedMemoryBytes), "--tmpfs", "/dev/shm"],
    ["--remount-ro", "/dev"],
    ["--ro-bind", writePasswd(cache), "/etc/passwd"],
    NameFiles.follow(cache),
    // Clients look for a granted socket under either name.
    ["--dir", "/run", "--symlink", "../run", "/var/run"],
    system
  ].flat()
  const profile = {
    program,
    isLegacy,
    args,
    covered,
    temporary: SystemMounts.temporary(),
    cache,
    grants,
    hasOverlay: false,
    cgroup: cgroup ? claimCgroup() : undefined
  }
  if (KnownSupport.inherited !== undefined) return { ...profile, ...KnownSupport.inherited }
  const [failure, hasOverlay] = await Promise.all([
    attempt(new Sandbox(profile), [process.execPath, "--version"]),
    supportsOverlay(profile)
  ])
  if (failure !== undefined) throw new Error(`a test sandbox failed (${failure}); ${remedy(sysctl)}`)
  KnownSupport.save({ isLegacy, hasOverlay })
  return { ...profile, hasOverlay }
}
