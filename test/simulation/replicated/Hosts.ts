/** Gives each member a network namespace of its own, on a bridge. Run the caller under `unshare --net --mount`, which
 * removes them all when it exits. */
import { execFileSync } from "node:child_process"
import * as Fs from "node:fs"

const ip = (command: string) => void execFileSync("ip", command.split(" "), { stdio: "pipe" })
const names: Array<string> = []

export const setUp = () => {
  Fs.mkdirSync("/run/netns", { recursive: true })
  execFileSync("mount", ["-t", "tmpfs", "shoal", "/run/netns"])
  ip("link set lo up")
  ip("link add hub type bridge")
  ip("addr add 10.78.0.254/24 dev hub")
  ip("link set hub up")
}

export const addressOf = (name: string) => `10.78.0.${names.indexOf(name) + 1}`

/** Returns the arguments with which `ip` runs a command on the host. */
export const open = (name: string): ReadonlyArray<string> => {
  if (!names.includes(name)) {
    names.push(name)
    ip(`netns add ${name}`)
    ip(`link add to-${name} type veth peer name eth0 netns ${name}`)
    ip(`link set to-${name} master hub up`)
    for (const command of ["link set lo up", `addr add ${addressOf(name)}/24 dev eth0`, "link set eth0 up"]) {
      ip(`-n ${name} ${command}`)
    }
  }
  return ["netns", "exec", name]
}

/** Limits both directions of a host's link, as in `10mbit`. */
export const limit = (name: string, rate: string) => {
  const queue = `root tbf rate ${rate} burst 32kb latency 100ms`
  execFileSync("tc", `qdisc add dev to-${name} ${queue}`.split(" "))
  ip(`netns exec ${name} tc qdisc add dev eth0 ${queue}`)
}

/** Drops the traffic between two groups of hosts, which the caller can still reach. Returns the function that heals it. */
export const partition = (left: ReadonlyArray<string>, right: ReadonlyArray<string>) => {
  const pairs = left.flatMap((a) => right.flatMap((b) => [[a, b], [b, a]] as const))
  // Frames for an unknown hardware address vanish without an error, as they would on a broken link.
  for (const [from, to] of pairs) ip(`-n ${from} neigh replace ${addressOf(to)} lladdr 02:00:00:00:00:01 dev eth0`)
  return () => pairs.forEach(([from, to]) => ip(`-n ${from} neigh del ${addressOf(to)} dev eth0`))
}
