/** Gives each real machine a network namespace on a private bridge, so that all of them can use the same fixed ports. */
import { execFileSync, spawnSync } from "node:child_process"
import * as Fs from "node:fs"
import { networkInterfaces } from "node:os"

const sandboxFlags = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]

/** Prefixes a command so that its network, mounts and descendants end with it. The shell is PID 1 and reaps orphaned nodes. */
export const sandbox = ["unshare", ...sandboxFlags, "sh", "-c", `"$@"; exit $?`, "sh"] as const

export const isSupported = (): boolean =>
  spawnSync("unshare", [...sandboxFlags, "ip", "link", "add", "hub", "type", "bridge"]).status === 0

const ip = (command: string): void => void execFileSync("ip", command.split(" "), { stdio: "pipe" })

export const hostOf = (machine: number): string => `10.78.0.${machine}`

/** The address of the test itself. */
export const hubHost = hostOf(254)
/** The machine number of a second address of the test, for the database. */
export const database = 253

/** Returns the arguments that make `ip` run a command on a machine. */
export const exec = (machine: number): ReadonlyArray<string> => ["netns", "exec", `n${machine}`]

export const createBridge = (): void => {
  if (Object.keys(networkInterfaces()).length > 0) throw new Error("refusing to change the network outside the sandbox")
  Fs.mkdirSync("/run/netns", { recursive: true })
  execFileSync("mount", ["-t", "tmpfs", "shoal", "/run/netns"])
  ip("link set lo up")
  ip("link add hub address 02:00:00:00:00:01 type bridge")
  ip(`addr add ${hubHost}/24 dev hub`)
  ip(`addr add ${hostOf(database)}/24 dev hub`)
  ip("link set hub up")
}

export const attach = (machine: number): void => {
  if (Fs.existsSync(`/run/netns/n${machine}`)) return
  ip(`netns add n${machine}`)
  ip(`link add v${machine} type veth peer name eth0 netns n${machine}`)
  ip(`link set v${machine} master hub up`)
  ip(`-n n${machine} link set lo up`)
  ip(`-n n${machine} addr add ${hostOf(machine)}/24 dev eth0`)
  ip(`-n n${machine} link set eth0 up`)
}

/** Silently drops packets in one direction by sending them to an unused MAC address. Returns a function that restores the link. */
export const cut = (from: number, to: number): () => void => {
  ip(`-n n${from} neigh replace ${hostOf(to)} lladdr 02:00:00:00:00:02 dev eth0 nud permanent`)
  return () => ip(`-n n${from} neigh del ${hostOf(to)} dev eth0`)
}
