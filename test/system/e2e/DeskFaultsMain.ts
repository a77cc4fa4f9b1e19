/** The script of `DeskFaults.test.ts`, which runs it in new namespaces. Prints the tickets and the pauses as JSON. */
import assert from "node:assert/strict"
import { type ChildProcess, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import { once } from "node:events"
import process from "node:process"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import * as Hosts from "../../simulation/replicated/Hosts.ts"
import { waitUntil } from "../../tools/Waiting.ts"

export interface Played {
  /** In the order in which they were printed. */
  readonly tickets: ReadonlyArray<number>
  /** The milliseconds from each fault to the next master's first ticket. */
  readonly kills: ReadonlyArray<number>
  readonly partitions: ReadonlyArray<number>
}

const desk = process.argv[2] ?? assert.fail("pass the desk's file")
const rounds = 10
const names = ["a", "b", "c"]
const key = randomBytes(32).toString("base64")
const members = new Map<string, ChildProcess>()
const issued: Array<{ readonly name: string; readonly ticket: number }> = []
const log: Array<string> = []

Hosts.setUp()
for (const name of names) Hosts.open(name)
const addressOf = (name: string): string => `${Hosts.addressOf(name)}:7946`

const start = (name: string): void => {
  const settings = { SHOAL_NAME: name, SHOAL_BIND: addressOf(name), SHOAL_JOIN: names.map(addressOf).join() }
  const env = { ...process.env, ...settings, SHOAL_KEY: key }
  const child = spawn("ip", [...Hosts.open(name), process.execPath, desk], { env })
  members.set(name, child)
  for (const input of [child.stdout, child.stderr]) {
    createInterface({ input }).on("line", (line) => {
      log.push(`${name}: ${line}`)
      const [, ticket] = /^ticket (\d+) for Ada$/.exec(line) ?? []
      if (ticket !== undefined) issued.push({ name, ticket: Number(ticket) })
    })
  }
}

/** Returns the member that issues it. */
const nextTicket = async (except?: string): Promise<string> => {
  const seen = issued.length
  const find = () => issued.slice(seen).find(({ name }) => name !== except)?.name ?? false
  return waitUntil("a ticket is issued", find, 90_000)
}

const timeSuccessor = async (master: string): Promise<number> => {
  const began = performance.now()
  await nextTicket(master)
  return Math.round(performance.now() - began)
}

/** Waits until a member has been heard of, and has had time to become a voter. */
const awaitReturn = async (name: string, pattern: RegExp, from: number): Promise<void> => {
  const hasReturned = () => log.slice(from).some((line) => line.startsWith(`${name}: `) && pattern.test(line))
  await waitUntil(`${name} returns`, hasReturned, 90_000)
  await sleep(3000)
}

const kills: Array<number> = []
const partitions: Array<number> = []
try {
  for (const name of names) start(name)
  // The voters are chosen only once there is a master, which can take a while on a busy machine.
  await nextTicket()
  for (const name of names) await awaitReturn(name, /member joined/, 0)

  for (let round = 0; round < rounds; round++) {
    const victim = await nextTicket()
    const child = members.get(victim) ?? assert.fail()
    child.kill("SIGKILL")
    await once(child, "close")
    kills.push(await timeSuccessor(victim))
    start(victim)
    await awaitReturn(victim, /member joined/, log.length)

    const isolated = await nextTicket()
    const heal = Hosts.partition([isolated], names.filter((name) => name !== isolated))
    partitions.push(await timeSuccessor(isolated))
    await sleep(1000 * round)
    heal()
    await sleep(15_000)
  }
  await nextTicket()
} catch (cause) {
  throw new Error(log.slice(-200).join("\n"), { cause })
}
console.log(JSON.stringify({ tickets: issued.map(({ ticket }) => ticket), kills, partitions } satisfies Played))
process.exit()
