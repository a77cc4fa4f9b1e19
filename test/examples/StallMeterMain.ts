/** Preloaded into a process under test. Prints `stall START END` whenever the machine does not run that process for
 * half a second. Time that the process spends computing does not count, so a busy event loop is no excuse. */
import process from "node:process"

const minStallMs = 500

const cpuMs = (): number => {
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

let last = { at: Date.now(), cpuMs: cpuMs() }
setInterval(() => {
  const now = { at: Date.now(), cpuMs: cpuMs() }
  if (now.at - last.at - (now.cpuMs - last.cpuMs) >= minStallMs) console.log(`stall ${last.at} ${now.at}`)
  last = now
}, 50).unref()
