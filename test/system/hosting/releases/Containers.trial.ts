/** Upgrades three containers with the documented commands, using Podman in place of Docker. */
import { describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Installed from "../../../tools/Installed.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Podman from "../Podman.ts"
import * as Images from "./Images.ts"
import * as Machine from "./Machine.ts"
import * as Trial from "./Trial.ts"

/** Without these, Podman still starts containers, but their names do not resolve. */
const networkPrograms = ["/usr/lib/podman/netavark", "/usr/lib/podman/aardvark-dns"]

describe("a cluster in containers that finds a newer release", () => {
  it("upgrades and rolls back every node without losing a call", async () => {
    Machine.need(["haproxy", ...networkPrograms], "`apt-get install haproxy netavark aardvark-dns`")
    const folder = Fs.mkdtempSync(Path.join(tmpdir(), "containers-"))
    await using machine = await Machine.start(folder)
    await using podman = await Podman.start(folder)
    const images = await Images.build(podman, machine)
    const nodes = Trial.documented("reference/upgrades.md", "docker run")
    await images.push("first", /registry\.example\/team\/shoal:\S+/.exec(nodes)?.[0] ?? "")

    const engine = ["--root", Path.join(folder, "engine"), "--runroot", "/run/engine", "--runtime", "runc"]
    const options = [...engine, "--network-config-dir", Path.join(folder, "networks")]
    const docker = `#!/bin/sh
case $1 in run) shift; set -- run ${podman.limits.join(" ")} "$@" ;; esac
exec podman ${options.join(" ")} "$@"
`
    Fs.writeFileSync(Path.join(folder, "docker"), docker, { mode: 0o755 })
    machine.start("podman", ...options, "system", "service", "--time", "0", "unix:///run/docker.sock")
    const key = await Trial.newKey(machine)
    const sh = (commands: string) =>
      machine.run("sh", "-euc", `PATH='${folder}':$PATH; export SHOAL_KEY='${key}'; ${commands}`)
    // Match Docker's socket permissions.
    await waitUntil("the engine", () => sh("chmod 660 /run/docker.sock && docker version"))
    await sh(nodes.replace("--env SHOAL_KEY", `--env SHOAL_KEY ${Trial.quick.replace(/\S+/g, "--env $&")}`))
    // Use the engine's DNS server, as a container on this network would.
    const names = (await sh("docker exec shoal-1 cat /etc/resolv.conf")).match(/^nameserver .*$/m)?.[0] ?? ""
    const proxy = Fs.readFileSync(Path.join(Installed.root, "examples/container/haproxy.cfg"), "utf8")
    Fs.writeFileSync(
      Path.join(folder, "haproxy.cfg"),
      proxy.replace("parse-resolv-conf", names.replace(" ", " engine ") + ":53")
    )
    machine.start("haproxy", "-f", Path.join(folder, "haproxy.cfg"))
    const containers = async () => (await sh("docker ps --quiet")).trim().split("\n").length
    const trial = new Trial.Trial(machine, {
      key,
      urls: ["http://127.0.0.1:8080"],
      public: { http: "http://127.0.0.1:8000", https: "https://127.0.0.1:8443" }
    })
    await trial.whole(containers)
    await trial.deploy()
    await trial.forth(() => images.push("next", `registry.example/team/shoal:${Images.versions.next}`))
    await trial.whole(containers)
    await sh("docker restart --time 60 $(docker ps --quiet)") // Simulate a reboot.
    await trial.settled(Images.versions.next)
    await trial.whole(containers)
    await trial.back()
    await trial.whole(containers)
    await sh("docker rm --all --force --time 0")
  })
})
