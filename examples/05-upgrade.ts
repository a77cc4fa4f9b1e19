/** Upgrades a three-node cluster while calling a function 50 times per second.
 *
 * This script reads the JSON events of `shoal dev --upgrade`. Run that command directly to watch each step.
 *
 * Run: node examples/05-upgrade.ts
 *
 * Expected output ("..." marks text that varies):
 *   3 nodes are ready
 *   n... replaces n...
 *   n... replaces n...
 *   n... replaces n...
 *   every node runs ... instead of ...: 0 calls were lost
 */
import { spawn } from "node:child_process"
import { createInterface } from "node:readline"
import { fileURLToPath } from "node:url"

const shoal = fileURLToPath(new URL("../src/cli/shoal.js", import.meta.url))
const dev = spawn(process.execPath, [shoal, "dev", "--upgrade", "--nodes", "3", "--port", "0", "--json"], {
  stdio: ["ignore", "pipe", "inherit"]
})

for await (const line of createInterface({ input: dev.stdout })) {
  const event = JSON.parse(line)
  switch (event.event) {
    case "ready":
      console.log(`${event.nodes} nodes are ready`)
      break
    case "replaced":
      console.log(`${event.name} replaces ${event.former}`)
      break
    case "released":
      if (event.outcome === "returned") console.log(`the upgrade to ${event.to} was rolled back`)
      else console.log(`every node runs ${event.to} instead of ${event.from}: ${event.lost} calls were lost`)
      dev.kill()
  }
}
