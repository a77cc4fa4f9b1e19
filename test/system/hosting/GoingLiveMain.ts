/** Follows `docs/operations/going-live.md`, and then operates the cluster: `GoingLiveMain.ts FOLDER RELEASES`.
 * `FOLDER` has the package of the next release, and `RELEASES` lists Debian releases, as in `12,13`. Prints the duration of each step, and fails at the first wrong result.
 *
 * This process must have its own mount and network namespaces, with no route out of them. It plays the operator's
 * computer, the CI runner, the Node.js mirror, the CA and the site's visitors. */
import * as assert from "node:assert/strict"
import { execFile, execFileSync } from "node:child_process"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Path from "node:path"
import process from "node:process"
import { promisify } from "node:util"
import type { Member, ReleaseStatus } from "../../../src/platform/api/Schemas.ts"
import * as CodeBlocks from "../../docs/CodeBlocks.ts"
import { Pebble } from "../../platform/certificates/Pebble.ts"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { Load } from "../e2e/UpgradeLoad.ts"
import * as Debian from "./Debian.ts"
import * as MemoryLimit from "./MemoryLimit.ts"
import { versions } from "./releases/Images.ts"
import * as Shop from "./Shop.ts"

const [folder = "", list = ""] = process.argv.slice(2)
const releases = list.split(",").map(Number) as Array<Debian.Release>
const read = (name: string): string => Fs.readFileSync(Path.join(folder, name), "utf8")
const write = (name: string, text: string): string => {
  Fs.writeFileSync(Path.join(folder, name), text, { mode: 0o755 })
  return Path.join(folder, name)
}

const commandsOf = (heading: string, page = "going-live.md"): ReadonlyArray<string> =>
  CodeBlocks.commandsOf(`docs/operations/${page}`, heading)

const step = async <A>(name: string, work: () => Promise<A>): Promise<A> => {
  const start = performance.now()
  const result = await work()
  console.log(`${((performance.now() - start) / 1000).toFixed(1).padStart(6)} s  ${name}`)
  return result
}

await using stack = new AsyncDisposableStack()
const network = stack.use(await Debian.network(folder, "10.0.0"))
const pebble = stack.adopt(await Pebble.start({ apiHost: network.address }), (started) => started.stop())
const option = (flag: string) => pebble.args[pebble.args.indexOf(flag) + 1]
const mirror = Http.createServer(({ url = "" }, response) =>
  Fs.createReadStream(Path.join(network.mirror, url)).on("error", () => response.writeHead(404).end()).pipe(response)
)
mirror.listen(8000, network.address).unref()
const hosts = `127.0.0.1 localhost\n10.0.0.2 ${Shop.host}\n10.0.0.3 admin.example.com\n`
execFileSync("mount", ["--bind", write("hosts", hosts), "/etc/hosts"])
write("bin/shoal", `#!/bin/sh\nexec ${process.execPath} ${Installed.get().bin} "$@"\n`)
const environment = {
  PATH: `${folder}/bin:/usr/bin`,
  HOME: Path.join(folder, "operator"),
  NODE_EXTRA_CA_CERTS: write("root.pem", pebble.root),
  SHOAL_NODE_MIRROR: `http://${network.address}:8000`
}

/** Everything that the CLI has printed. */
let printed = ""

/** Runs a command on the operator's computer. */
const shell = async (command: string, env = {}): Promise<string> => {
  const options = { cwd: folder, env: { ...environment, ...env } }
  const { stderr, stdout } = await promisify(execFile)("bash", ["-eo", "pipefail", "-c", command], options)
  printed += stdout + stderr
  return stdout
}

const follow = (command = "false", env = {}): Promise<string> => step(command, () => shell(command, env))

const assertRefused = (command: string, expected: RegExp): Promise<void> =>
  assert.rejects(shell(command), ({ stderr }: { readonly stderr: string }) => {
    printed += stderr
    assert.match(stderr, expected)
    return true
  })

const boot = (number: number) => network.boot(number, releases[(number - 1) % releases.length] ?? 12)
const servers = await step("boot four machines", () => Promise.all([boot(1), boot(2), boot(3), boot(4)]))
const [m1, m2, m3, m4] = servers
const founders = [m1, m2, m3]
// The test shows stderr only if it fails.
stack.defer(async () => {
  const journals = servers.map((server) => server.run("journalctl -q -n 40 -u shoal").catch(String))
  process.stderr.write([...await Promise.all(journals), pebble.log.slice(-2000)].join("\n"))
})
pebble.targets = () => founders.map(({ address }) => `${address}:80`)

const assertMembers = (expected: ReadonlyArray<Debian.Server>, version: string): Promise<true> =>
  waitUntil("the expected members", async () => {
    const members: ReadonlyArray<Member> = JSON.parse(await shell("shoal members --json"))
    const present = members.filter(({ status }) => status !== "left")
    assert.deepEqual(
      present.map(({ id, release, status }) => `${id} ${status} ${release}`).toSorted(),
      expected.map(({ name }) => `${name} alive ${version}`)
    )
    return true as const
  })

/** Waits until a machine serves `text`. */
const assertServes = ({ address, name }: Debian.Server, text: string): Promise<Shop.Answer> =>
  waitUntil(`${name} to serve the site`, async () => {
    const answer = await Shop.request(address, pebble.root)
    assert.deepEqual([answer.status, answer.body], [200, text])
    return answer
  })

/** Sends requests to each of `targets` during a change, and requires that none fails. */
const underLoad = async (targets: ReadonlyArray<Debian.Server>, change: () => Promise<unknown>): Promise<void> => {
  const loads = targets.map(({ address }) => new Load([`https://${address}`], 3, { host: Shop.host, ca: pebble.root }))
  const answers = (counts: ReadonlyArray<number>) =>
    waitUntil("answers", () => loads.every((load, at) => load.answered > (counts[at] ?? 0) || load.losses.length > 0))
  try {
    await answers([])
    await change()
    await answers(loads.map(({ answered }) => answered + 6))
  } finally {
    await Promise.all(loads.map((load) => load.stop()))
  }
  assert.deepEqual(loads.flatMap(({ losses }) => losses), [])
  console.log(`          ${loads.map(({ answered }) => answered).join(" + ")} requests, none failed`)
}

const processOf = (server: Debian.Server): Promise<string> =>
  server.run("systemctl show --property=MainPID,NRestarts,ActiveState shoal")

const createCluster = async (): Promise<void> => {
  const [first, ...others] = commandsOf("Create the cluster")
  assert.ok(1 + others.length + commandsOf("Deploy a site").length <= 6)
  for (const server of servers) assert.equal(await server.run("command -v node bwrap || true"), "")
  // The environment selects Pebble and a quick upgrade. The other machines must inherit these settings.
  await follow(first, {
    SHOAL_ACME_DIRECTORY: option("--acme-directory"),
    SHOAL_ACME_CA: option("--acme-ca"),
    SHOAL_LINGER: "0s",
    SHOAL_RELEASES: "/srv/releases",
    SHOAL_RELEASE_POLICY: "minor,announce",
    SHOAL_RELEASE_CALLS: "0",
    SHOAL_RELEASE_HOLD: "1s"
  })
  await assertRefused("shoal machine remove m1", /m1 is the last running machine/)
  for (const command of others) await follow(command)
  await assertMembers(founders, versions.first)
  const before = await processOf(m2)
  assert.match(await follow(others[0]), /up to date/)
  assert.equal(await processOf(m2), before)
}

/** Deploys the guide's function, and then an app in its place. */
const deploySite = async (): Promise<void> => {
  const commands = commandsOf("Deploy a site")
  for (const command of commands) await follow(command)
  const { body } = await waitUntil("a certificate", () => Shop.request(m1.address, pebble.root))
  assert.match(body, /^Hello/)
  const text = Shop.write(Path.join(folder, "shop"), "Welcome to", founders.length)
  await follow(commands.at(-1))
  // Another node could hide that the add-on does not load on one of the Debian releases.
  const keys = await Promise.all(
    founders.map((server) =>
      waitUntil(`${server.name} to run the app itself`, async () => {
        const { node, publicKey } = await assertServes(server, text)
        return node === server.name && publicKey
      })
    )
  )
  assert.equal(new Set(keys).size, 1)
  assert.equal(pebble.orders, 1)
  const page = await step("open the site in a browser", () => Shop.visit(keys[0] ?? "", text))
  assert.deepEqual(page, { url: `https://${Shop.host}/`, protocol: "h2" })
}

/** Returns the text of the new home page. */
const deployFromCi = async (): Promise<string> => {
  const [change, createToken, deploy] = commandsOf("Deploy from CI")
  await underLoad(founders, () => follow(change))
  await follow(createToken)
  const admin = { headers: { host: "admin.example.com" }, path: "/readyz" }
  await waitUntil("the admin domain", async () => (await Shop.request(m3.address, pebble.root, admin)).status === 200)
  const text = Shop.write(Path.join(folder, "shop"), "CI deployed", 0)
  await follow(deploy, { HOME: Path.join(folder, "ci"), SHOAL_TOKEN: read("ci.token") })
  for (const server of founders) {
    await assertServes(server, text)
    const { isolation, "public-tls": tls } = JSON.parse(await server.run("cat /etc/shoal/node.json"))
    assert.deepEqual({ isolation, tls }, { isolation: "required", tls: ":443" })
    assert.equal(await server.run("stat -c '%a %U' /etc/shoal/*"), "600 root\n600 root\n")
  }
  return text
}

const exhaustMemory = async (text: string): Promise<void> => {
  const before = await Promise.all(founders.map(processOf))
  {
    using limits = new DisposableStack()
    // Any node may run the call.
    const bytes = (Shop.leakMb - 60) * 2 ** 20
    const imposed = founders.map((server) => limits.use(MemoryLimit.impose(server.groupOf("shoal.service"), bytes)))
    const { status } = await Shop.request(m2.address, pebble.root, { method: "POST", path: "/leak" })
    assert.equal(status, 502)
    assert.ok(imposed.some(({ kills }) => kills() > 0), "the kernel killed nothing")
  }
  for (const server of founders) {
    await assertServes(server, text)
    assert.equal(await server.run("systemctl show --value --property=OOMPolicy shoal"), "continue\n")
  }
  assert.deepEqual(await Promise.all(founders.map(processOf)), before)
}

const upgrade = async (): Promise<void> => {
  const file = `shoal-${versions.next}.tgz`
  for (const { disk, run } of founders) {
    Fs.copyFileSync(Path.join(folder, file), Path.join(disk, file))
    await run(`install -D -m 644 -t /srv/releases /var/lib/private/${file}`)
  }
  await waitUntil("the release to be offered", () => shell(`shoal upgrade apply ${versions.next}`))
  await shell("shoal upgrade --follow")
  const { running }: ReleaseStatus = JSON.parse(await shell("shoal upgrade --json"))
  assert.equal(running, versions.next)
  await assertMembers(founders, versions.next)
}

/** Each failure must leave the machine in a state from which the next attempt continues. */
const refuseBadMachine = async (add: string): Promise<void> => {
  const known = read("known_hosts")
  write("known_hosts", known.replace(read("m4.key.pub"), read("m1.key.pub")))
  await assertRefused(add, /host key has changed/)
  write("known_hosts", known)

  await m4.run("echo 'admin ALL=(ALL) ALL' > /etc/sudoers.d/password")
  await assertRefused(add, /sudo without a password/)
  await m4.run("rm /etc/sudoers.d/password")

  await m4.run("systemd-run --unit=web --socket-property=ListenStream=80 true")
  await assertRefused(add, /port 80 on admin@10\.0\.0\.4 is in use/)
  await m4.run("systemctl stop web.socket")

  // This ends the SSH connection while the first upload is being unpacked.
  const hangUp = "#!/bin/sh\nrm $0; systemctl kill --signal=KILL ssh"
  await m4.run(`echo '${hangUp}' | install /dev/stdin /usr/local/bin/tar`)
  await assertRefused(add, /cannot reach admin@10\.0\.0\.4/)
  await m4.run("systemctl start ssh")

  // The protocols are TCP and UDP.
  const firewall = (action: string) =>
    m4.run(`ip rule ${action} ipproto 6 sport 7947 blackhole; ip rule ${action} ipproto 17 sport 7946 blackhole`)
  await firewall("add")
  await assertRefused(add, /are blocked:\n(?: +(?:UDP 7946|TCP 7947) from m[123] to m4 .*\n){6} +Open/)
  await firewall("del")
}

/** Makes a one-node cluster by hand, which `machine add` must leave alone. */
const installManually = async ({ address, disk, run }: Debian.Server): Promise<void> => {
  const leftovers = "ss -Hltn 'sport != :22'; find /etc/systemd -name 'shoal*.s*' ! -type d"
  assert.equal(await run(`${leftovers}; find /etc /opt -maxdepth 1 -name shoal`), "")
  // The documented command has a second seed, which must not be running yet.
  await run(`ip route add unreachable ${m2.address}`)
  execFileSync("cp", [process.execPath, disk])
  Installed.unpack(Path.join(disk, "package"))
  await run(`mv /var/lib/private/node /usr/local/bin && mv /var/lib/private/package /opt/manual
    ln -s /opt/manual/${Installed.binInPackage} /usr/local/bin/shoal
    cd /root && shoal key generate --out cluster.key
    echo 'Defaults env_keep += "SHOAL_*"' > /etc/sudoers.d/environment
    export SHOAL_LINGER=0s SHOAL_ACME_DIRECTORY=${option("--acme-directory")}
    ${commandsOf("systemd", "production.md").join("\n")}`)
  assert.equal(await run("stat -c %a /etc/shoal/*"), "600\n600\n")
  const before = await run("cat /etc/shoal/*")
  await assertRefused(`shoal machine add admin@${address}`, /belongs to another cluster/)
  assert.equal(await run("cat /etc/shoal/*"), before)
  assert.equal(await run(`shoal service uninstall >/dev/null 2>&1; ${leftovers}`), "")
}

const assertKeyIsSecret = async (): Promise<void> => {
  const key = Fs.readFileSync(/cluster key is in (\S+)\. Back it up/.exec(printed)?.[1] ?? "", "utf8").trim()
  assert.equal((await m4.run("cat /etc/shoal/cluster.key")).trim(), key)
  const places = { "the CLI's output": printed, "the arguments of ssh": read("ssh.log") }
  for (const [place, text] of Object.entries(places)) assert.ok(!text.includes(key), `the key is in ${place}`)
  for (const { name, run } of servers) {
    // The journal has the command line of every process that logged, and sudo logs the commands that it runs.
    const text = await run("journalctl --all --output=export; cat /proc/[0-9]*/cmdline || true")
    assert.match(text, /COMMAND=/)
    assert.ok(!text.includes(key), `the key is in the journal or the process list of ${name}`)
  }
}

await createCluster()
await deploySite()
const text = await deployFromCi()
await step("let the kernel kill the app", () => exhaustMemory(text))
await underLoad(founders, () => step("upgrade the cluster", upgrade))
await underLoad([m1, m3], () =>
  step("reboot m2", async () => {
    await m2.reboot()
    await assertServes(m2, text)
    await assertMembers(founders, versions.next)
  }))
const [add = "", remove] = commandsOf("Replace a machine")
await step("refuse a machine with five problems", () => refuseBadMachine(add))
await underLoad([m2, m3], async () => {
  await follow(add)
  await follow(remove)
})
await assertServes(m4, text)
await step("install a service by hand", () => installManually(m1))
await assertMembers([m2, m3, m4], versions.next)
await assertKeyIsSecret()
