/** Sends admin requests through a driver and polls for conditions. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { hash } from "node:crypto"
import * as NodeCipher from "../../../src/library/member/NodeCipher.ts"
import { Cipher } from "../../../src/library/membership/Cipher.ts"
import * as ClusterKey from "../../../src/library/membership/ClusterKey.ts"
import type { Driver, Request, Response } from "./Driver.ts"

export type Property =
  | "available"
  | "membership"
  | "converged"
  | "replicated"
  | "callable"
  | "features"
  | "upgradable"
  | "stops"
  | "safety"
  | "progress"
  | "honesty"
  | "memory"
  | "placement"
  | "latency"
  | "defect"

/** The cluster contradicted the model. */
export class Violation extends Error {
  readonly property: Property

  constructor(property: Property, message: string) {
    super(message)
    this.property = property
  }
}

type FindProblem<A> = (subject: A) => string | undefined | Promise<string | undefined>

const timeoutMs = 120_000
const cipher = Effect.runSync(Effect.provide(Effect.service(Cipher), NodeCipher.layer))

/** Derives the cluster key that is in use after the given number of rotations. */
export const keyOf = (generation: number) => {
  const text = hash("sha256", `lifecycle key ${generation}`, "base64")
  const secret = Result.getOrThrow(ClusterKey.parse(text))
  return {
    generation,
    text,
    secret,
    id: ClusterKey.fingerprint(cipher, secret),
    token: ClusterKey.token(cipher, secret),
    wrap: (other: ClusterKey.Secret): string => ClusterKey.wrap(cipher, secret, other)
  }
}

export class Client {
  readonly driver: Driver
  key = keyOf(0)

  constructor(driver: Driver) {
    this.driver = driver
  }

  request(machine: number, path: string, method: Request["method"] = "GET", body?: object): Promise<Response> {
    return this.driver.request(machine, { method, path, body: body && JSON.stringify(body), token: this.key.token })
  }

  /** Repeats a request only while the node says that it is safe to retry. */
  async retrying(...args: Parameters<Client["request"]>): Promise<Response> {
    for (const deadline = this.driver.now() + timeoutMs;; await this.driver.sleep(500)) {
      const response = await this.request(...args)
      if (!response.body.includes(`"retryable":true`) || this.driver.now() > deadline) return response
    }
  }

  /** Sends a command that must succeed. */
  async send<A>(machine: number, method: Request["method"], path: string, payload: object): Promise<A> {
    const { body, status } = await this.retrying(machine, path, method, payload)
    if (status !== 200) throw new Violation("available", `${method} ${path} on n${machine} returned ${status} ${body}`)
    return JSON.parse(body) as A
  }

  /** Returns undefined unless the response is a 200. */
  async read<A>(machine: number, path: string): Promise<A | undefined> {
    const { body, status } = await this.request(machine, path)
    return status === 200 ? JSON.parse(body) as A : undefined
  }

  async countCopies(machines: ReadonlyArray<number>, bundle: string): Promise<number> {
    return (await Promise.all(machines.map((machine) => this.driver.hasBundle(machine, bundle)))).filter(Boolean).length
  }

  /** Like `poll`, but a problem that remains is a violation. */
  async eventually<A>(
    property: Property,
    subjects: ReadonlyArray<A>,
    findProblem: FindProblem<A>,
    withinMs = timeoutMs
  ): Promise<void> {
    const problem = await this.poll(subjects, findProblem, withinMs)
    if (problem !== undefined) throw new Violation(property, `after ${withinMs / 1000} s, ${problem}`)
  }

  /** Polls with backoff until `findProblem` finds none on any of the subjects. Returns the last problem on a timeout. */
  async poll<A>(
    subjects: ReadonlyArray<A>,
    findProblem: FindProblem<A>,
    withinMs: number
  ): Promise<string | undefined> {
    const deadline = this.driver.now() + withinMs
    for (let delay = 10;; delay = Math.min(delay * 2, 500)) {
      let problem: string | undefined
      for (const subject of subjects) problem ??= await findProblem(subject)
      if (problem === undefined || this.driver.now() > deadline) return problem
      await this.driver.sleep(delay)
    }
  }
}
