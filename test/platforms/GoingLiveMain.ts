/** Follows `docs/operations/going-live.md` and prints what it observed as JSON, for `GoingLive.test.ts`.
 *
 * This process must have its own mount and network namespaces, with no route out of them. It plays the operator's
 * computer, the CI runner and the CA. Each machine is a real systemd in another network namespace. */
import { execFile, execFileSync } from "node:child_process"
import { hash, X509Certificate } from "node:crypto"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Tls from "node:tls"
import { promisify } from "node:util"
import { Browser } from "../browser/Browser.ts"
import { Pebble } from "../certificates/Pebble.ts"
import { waitUntil } from "../tools/Waiting.ts"
import * as Built from "./Built.ts"
import * as Systemd from "./Systemd.ts"

const [folder = ""] = process.argv.slice(2)
const addresses = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
const hub = "10.0.0.254"
const site = "shop.example.com"

const guide = Fs.readFileSync(Path.join(Built.root, "docs/operations/going-live.md"), "utf8")

/** Returns the commands in a section of the guide. */
const commandsOf = (heading: string): ReadonlyArray<string> => {
  const block = /```sh\n([^]*?)\n```/.exec(guide.split(`\n## ${heading}\n`)[1] ?? "")?.[1]
  if (block === undefined) throw new Error(`the guide has no commands under "${heading}"`)
  return block.replaceAll("\\\n", "").split("\n")
}

const write = (name: string, text: string): string => {
  const file = Path.join(folder, name)
  Fs.mkdirSync(Path.dirname(file), { recursive: true })
  Fs.writeFileSync(file, text, { mode: 0o755 })
  return file
}

const buildNetwork = (): void => {
  const hosts = `${addresses[0]} admin.example.com\n${addresses.at(-1)} ${site}\n`
  const machines = addresses.map((address, at) => `
    ip netns add m${at}
    ip link add v${at} type veth peer name eth0 netns m${at}
    ip link set v${at} master hub up
    ip -n m${at} link set lo up
    ip -n m${at} address add ${address}/24 dev eth0
    ip -n m${at} link set eth0 up`)
  execFileSync("sh", [
    "-ec",
    `
    mkdir -p /run/netns && mount -t tmpfs shoal /run/netns
    mount --bind ${write("hosts", `127.0.0.1 localhost\n${hosts}`)} /etc/hosts
    ip link set lo up
    ip link add hub type bridge
    ip address add ${hub}/24 dev hub
    ip link set hub up
    ${machines.join("")}`
  ])
}

/** Runs commands outside the machines, as a user with the given home directory. */
const shell = async (user: string, commands: ReadonlyArray<string>, env = {}): Promise<string> => {
  const root = Path.join(folder, "root.pem")
  const { stdout } = await promisify(execFile)("bash", ["-eo", "pipefail", "-c", commands.join("\n")], {
    cwd: folder,
    env: {
      PATH: `${folder}/bin:/usr/bin`,
      HOME: Path.join(folder, user),
      NODE_EXTRA_CA_CERTS: root,
      CURL_CA_BUNDLE: root,
      ...env
    }
  })
  return stdout
}

/** Verifies a machine's certificate against the CA's root, and returns the digest of its public key. */
const verify = async (host: string, ca: string): Promise<string> => {
  const socket = Tls.connect({ host, port: 443, servername: site, ca })
  await once(socket, "secureConnect")
  const { publicKey } = new X509Certificate(socket.getPeerCertificate().raw)
  socket.destroy()
  return hash("sha256", publicKey.export({ type: "spki", format: "der" }), "base64")
}

const visit = async (publicKey: string) => {
  await using browser = await Browser.start([
    "--host-resolver-rules=",
    "--no-proxy-server",
    `--ignore-certificate-errors-spki-list=${publicKey}`
  ])
  const page = await browser.page()
  await page.open(`http://${site}/?name=browser`)
  await page.shows("Hello")
  return await page.run(`({
    url: location.href,
    text: document.body.innerText.trim(),
    protocol: performance.getEntriesByType("navigation")[0].nextHopProtocol
  })`)
}

buildNetwork()
await using stack = new AsyncDisposableStack()
const pebble = stack.adopt(await Pebble.start({ apiHost: hub }), (started) => started.stop())
pebble.targets = () => [`${addresses[0]}:80`]
write("root.pem", pebble.root)
Built.reuse()
write("bin/shoal", `#!/bin/sh\nexec ${process.execPath} ${Built.dist}/cli/shoal.js "$@"\n`)
await shell("operator", commandsOf("Create the cluster key"))

// The environment selects Pebble, so that the guide's command can run unchanged.
const option = (flag: string): string => pebble.args[pebble.args.indexOf(flag) + 1] ?? ""
const files = {
  "usr/local/bin/sudo": `#!/bin/sh
export SHOAL_ACME_DIRECTORY=${option("--acme-directory")} SHOAL_ACME_CA=/usr/local/pebble.pem SHOAL_LINGER=0s
exec "$@"\n`,
  "usr/local/pebble.pem": Fs.readFileSync(option("--acme-ca"), "utf8"),
  "usr/local/cluster.key": Fs.readFileSync(Path.join(folder, "cluster.key"), "utf8")
}
const setup = commandsOf("Set up each machine")
const machines = await Promise.all(addresses.map(async (_, at) => {
  const machine = stack.use(await Systemd.start(Path.join(folder, `m${at}`), files, `/run/netns/m${at}`))
  const run = (command: string) => machine.run("env", "-iC/", "PATH=/usr/local/bin:/usr/bin", "sh", "-ec", command)
  await run(`hostname m${at}`)
  return run
}))
const [first = () => Promise.reject(new Error("no machine")), ...others] = machines
// The test shows stderr only if it fails.
stack.defer(async () => {
  const journals = await Promise.all(machines.map((run) => run("journalctl -q -o cat -n 30 -u shoal")))
  process.stderr.write([...journals, pebble.log.slice(-3000)].join("\n"))
})
// The machines have no internet access, so they start with Node.js and Shoal installed.
const install = `${setup.at(-1)} < /usr/local/cluster.key`
await Promise.all([
  first(install),
  waitUntil("the first node to listen", () => first("ss -Hltn | grep :7946"))
    .then(() => Promise.all(others.map((run) => run(install))))
])

const members = await shell("operator", commandsOf("Log in"))
pebble.targets = () => addresses.map((address) => `${address}:80`).toReversed()
await shell("operator", commandsOf("Create a site"))
await shell("ci", commandsOf("Deploy from CI"), { SHOAL_TOKEN: Fs.readFileSync(Path.join(folder, "ci.token"), "utf8") })
const keys = await Promise.all(
  addresses.map((host) => waitUntil(`${host} serves HTTPS`, () => verify(host, pebble.root)))
)

// Changing a setting restarts the node, while systemd queues its requests.
const statuses = new Set<string>()
let isRestarting = true
const restarted = first("sudo shoal service install --tag zone=a").finally(() => isRestarting = false)
const probe = `curl -s -o /dev/null -w '%{http_code}' --resolve ${site}:443:${addresses[0]} https://${site}/ || true`
while (isRestarting) statuses.add(await shell("visitor", [probe]))
await restarted

const observed = {
  setup,
  members,
  certificates: new Set(keys).size,
  statuses: [...statuses],
  settings: JSON.parse(await first("sudo cat /etc/shoal/node.json")),
  modes: await first("stat -c %a /etc/shoal/cluster.key /etc/shoal/node.json"),
  unitsLeft: await first(
    "sudo shoal service uninstall >/dev/null 2>&1; ss -Hltn; find /etc/systemd -name 'shoal*.s*' ! -type d"
  ),
  page: await visit(keys[0] ?? "")
}
process.stdout.write(JSON.stringify(observed))
