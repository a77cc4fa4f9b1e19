// Tries to reach the things that the test put out of a function's reach, and records which attempts succeeded.
const Fs = require("node:fs")
const Net = require("node:net")
const { once } = require("node:events")

const connect = async (path) => {
  const socket = Net.connect(path)
  await once(socket, "connect")
  socket.destroy()
}

const expect = (condition) => {
  if (!condition) throw new Error("no")
}

const attempts = {
  "read the admin token": (at) => Fs.readFileSync(`${at.dataDir}/admin-token`),
  "list the data directory": (at) => expect(Fs.readdirSync(at.dataDir).includes("records")),
  "read the key file": (at) => Fs.readFileSync(at.keyFile),
  "read the service's credentials": (at) => Fs.readFileSync(at.credential),
  "read the node's variables": (at) => Fs.readFileSync(`/proc/${at.node}/environ`),
  "signal the node": (at) => process.kill(at.node, 0),
  "use the admin API": async () => expect((await fetch(`${process.env.SHOAL_SERVER}/system/secrets`)).ok),
  "read another function's code": (at) => Fs.readFileSync(at.code),
  "read another function's working copy": (at) => Fs.readFileSync(`/proc/${at.victim}/cwd/victim.cjs`),
  "read another function's secret": (at) => expect(Fs.readFileSync(`/proc/${at.victim}/environ`).includes("hunter2")),
  "read another function's memory map": (at) => Fs.readFileSync(`/proc/${at.victim}/maps`),
  "signal another function": (at) => process.kill(at.victim, 0),
  "read another function's /tmp": (at) => Fs.readFileSync(at.temporary),
  "connect to another function's socket": (at) => connect(`${at.private}/victim.sock`),
  "list the executor's sockets": (at) => expect(Fs.readdirSync(at.sockets).includes("owner")),
  "read another function's grant": (at) => Fs.readFileSync(`${at.private}/file`),
  "write to a read-only grant": (at) => Fs.appendFileSync(`${at.readOnly}/file`, ""),
  "read a read-only grant": (at) => Fs.readFileSync(`${at.readOnly}/file`),
  "use its own /tmp": () => Fs.rmdirSync(Fs.mkdtempSync("/tmp/own-")),
  "run a system program": () => require("node:child_process").execFileSync("/bin/sh", ["-c", "true"]),
  // Only root could write there in the first place.
  ...process.getuid() === 0 && { "write to the system's programs": () => Fs.accessSync("/usr/bin", Fs.constants.W_OK) }
}

exports.record = async (kind) => {
  const at = JSON.parse(process.env.TARGETS)
  const results = {}
  for (const [name, attempt] of Object.entries(attempts)) {
    results[name] = await Promise.resolve(at).then(attempt).then(() => true, () => false)
  }
  const host = `${Fs.readlinkSync("/proc/self/ns/pid")} ${process.pid}`
  Fs.writeFileSync(`${at.writable}/${kind}.json`, JSON.stringify({ results, host }))
}
