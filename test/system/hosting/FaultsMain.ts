/** The table of `Faults.extended.test.ts`: `FaultsMain.ts FOLDER MACHINE [PATTERN]`. The pattern selects faults by name. */
import * as assert from "node:assert/strict"
import { execFileSync, spawn } from "node:child_process"
import { once } from "node:events"
import * as Net from "node:net"
import process from "node:process"
import type { Checkup } from "../../../src/platform/api/Schemas.ts"
import * as Installed from "../../tools/Installed.ts"
import { waitUntil } from "../../tools/Waiting.ts"
import { Browser } from "../browser/Browser.ts"
import * as Visit from "../browser/Visit.ts"
import * as Operator from "./Operator.ts"

const [folder = "", name = "", pattern = ""] = process.argv.slice(2)
await using stack = new AsyncDisposableStack()
const { attempt, boot, deploy, envOf, healthy, rotateKey, shoal } = await Operator.start(folder, stack)
const servers = await Promise.all([boot(1), boot(2), boot(3)])
const { address, run } = servers.find((server) => server.name === name) ?? assert.fail(`no machine ${name}`)
const grant = "--grant shop=/srv/uploads:rw"
await Operator.step("create the cluster", async () => {
  for (const server of servers) {
    await server.run("mkdir -m 777 /srv/uploads")
    await shoal(`machine add admin@${server.address} --linger 0s --public-tls none ${grant}`)
  }
  await deploy()
})

const add = (flags = "") => shoal(`machine add admin@${address} ${flags}`.trim())
const stop = () => run("systemctl stop shoal 'shoal*.socket'")
const restart = () => run("systemctl restart --no-block shoal")
const iptables = (rule: string) => execFileSync("ip", ["netns", "exec", name, "iptables", ...rule.split(" ")])
const block = (rule: string) => () => iptables(`-A INPUT ${rule} -j DROP`)
const unblock = () => iptables("-F")
const override = (text: string) =>
  run(
    `mkdir -p /etc/systemd/system/shoal.service.d; echo '[Service]\n${text}' >/etc/systemd/system/shoal.service.d/x.conf
    systemctl daemon-reload; systemctl restart shoal`
  )

/** Waits until the machine refuses its visitors, so that their browsers try the next address. */
const refusal = () =>
  waitUntil("port 80 to refuse connections", async () => {
    const socket = Net.connect(80, address)
    const code = await once(socket, "connect").then(() => undefined, (error) => error.code)
    socket.destroy()
    return code === "ECONNREFUSED"
  })

interface Fault {
  readonly cause: () => unknown
  /** The failed check and its text. `NAME` stands for the machine. */
  readonly finding: RegExp
  readonly repair: () => unknown
}

const faults: Record<string, Fault> = {
  "a stopped service": { cause: stop, finding: /^machines: NAME .* its service was stopped/, repair: add },
  "a granted path that is gone": {
    cause: () => run("rmdir /srv/uploads"),
    finding: /^grants: NAME: shop cannot start until \/srv\/uploads exists/,
    repair: () => run("mkdir -m 777 /srv/uploads; systemctl restart shoal")
  },
  "a setting with which the node does not start": {
    cause: () => run("chmod 700 /srv").then(restart).then(refusal),
    finding: /^machines: NAME .* cannot start: .*--grant shop=\/srv\/uploads/,
    repair: () => run("chmod 755 /srv") // The service keeps trying.
  },
  "a missed key rotation": {
    cause: () => stop().then(rotateKey).then(restart).then(refusal),
    finding: /^machines: NAME .* cannot start: .*cluster key/,
    repair: add
  },
  "a firewall without the control and data ports": {
    cause: block("-p tcp --syn --dport 7947:7948"),
    finding: /^streams: .*cannot connect to NAME \(rpc [\d.]+:7947\), NAME \(data [\d.]+:7948\)/,
    repair: unblock
  },
  "a firewall without UDP": {
    cause: block("-p udp"),
    finding: /^datagrams: .*to NAME are not acknowledged/,
    repair: unblock
  },
  "a network that drops full-size packets": {
    cause: block("-p tcp --dport 7947 -m length --length 1400:65535"),
    finding: /^packet size: .*to or from NAME are being dropped/,
    repair: unblock
  },
  "a lost grant": {
    cause: () => run("shoal service install --grant ''"),
    finding: /^settings: --grant differs: .*not set on NAME/,
    repair: () => shoal(`machine set ${grant}`)
  },
  "a second grant on one machine": {
    cause: () => run("mkdir -p /srv/geo").then(() => add("--grant geo=/srv/geo")),
    finding: /^settings: --grant differs: .*geo=\/srv\/geo[^;]* on NAME/,
    repair: () => shoal("machine unset grant=geo")
  },
  "an admin domain on one machine": {
    cause: () => add("--admin-domain admin.example.com"),
    finding: /^settings: --admin-domain differs: .*admin\.example\.com on NAME/,
    repair: () => shoal("machine unset admin-domain")
  },
  "an ACME account on one machine": {
    cause: () => add("--acme-email ops@example.com --acme-directory http://127.0.0.1:9/directory"),
    finding: /^settings: --acme-email differs: .*ops@example\.com on NAME/,
    repair: () => shoal("machine unset acme-email acme-directory")
  },
  "a node that keeps crashing": {
    cause: async () => {
      for (let crash = 0; crash < 3; crash++) {
        await run("systemctl kill -s KILL shoal; sleep 1.5; systemctl start shoal")
      }
    },
    finding: /^crashes: NAME: the node crashed or was killed 3 times/,
    repair: () => run("systemctl restart shoal")
  },
  "a low limit of open files": {
    cause: () => override("LimitNOFILE=500"),
    finding: /^descriptors: NAME: the open file limit is only 500/,
    repair: () => override("")
  },
  "a machine that is off the network": {
    cause: () => run("ip link set eth0 down"),
    finding: /^machines: NAME .* cannot reach admin@/,
    repair: () => run("ip link set eth0 up")
  }
}

/** Opens the dashboard as `shoal ui` forwards it. */
const openDashboard = async () => {
  const ui = spawn(process.execPath, [Installed.get().bin, "ui", "--json", "--no-open"], { env: envOf() })
  stack.defer(() => void ui.kill())
  const { token, url } = JSON.parse(String(await once(ui.stdout, "data")))
  const page = await stack.use(await Browser.start()).page()
  await page.look({ width: 1040, height: 900, still: true })
  await page.open(url)
  await Visit.enter(page, token)
  return page
}

const page = await openDashboard()
for (const [title, { cause, finding, repair }] of Object.entries(faults)) {
  if (!new RegExp(pattern).test(title)) continue
  await Operator.step(title, async () => {
    await healthy()
    await page.shows("Three nodes, all healthy.")
    await cause()
    const failures = await waitUntil(`doctor to report ${title}`, async () => {
      const { code, stdout } = await attempt("doctor --json")
      const { findings }: Checkup = JSON.parse(stdout)
      const failures = findings.filter(({ isWell }) => !isWell)
      const lines = failures.map(({ check, text }) => `${check}: ${text}`).join("\n")
      assert.match(lines, new RegExp(finding.source.replaceAll("NAME", name), "m"))
      assert.equal(code, 1)
      return failures
    }, 1000)
    assert.equal(failures.some(({ remedy }) => remedy?.includes("MTU")), title.includes("full-size"))
    await page.shows(new RegExp(`needs? attention\\.[^]*${name}|${name} has failed`))
    assert.doesNotMatch(await page.text(), /healthy/)
    await repair()
  })
}
await healthy()
