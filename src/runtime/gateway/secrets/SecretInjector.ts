/** Passes the current values of a version's secrets to each new instance, and replaces instances when a value changes. */
import * as Executor from "../../../contract/protocol/Executor.ts"
import * as KvNames from "../../../contract/protocol/KvNames.ts"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Clock from "../../../os/Clock.ts"
import * as Mask from "../../../platform/secrets/Mask.ts"
import type { Unsealer } from "../Unsealer.ts"
import type { ValueFeed } from "../ValueFeed.ts"
import type { LogMasks } from "./LogMasks.ts"

/** How long a cold start waits for a missing secret. A node that is catching up may receive a function before its
 * secrets. */
const arrivalMs = 2500
const pollMs = 50
/** How long output may still arrive after an instance's last call has timed out. */
const lateOutputMs = 30_000

type Environment = Readonly<Record<string, string>>

interface Secret {
  readonly name: string
  readonly sealed: string
  /** The time of the latest write that was not gradual. */
  readonly immediateAt?: number
}

export interface Change {
  readonly isGradual: boolean
  /** False if the secret was set to the value that it had, which only ends an earlier gradual rotation. */
  readonly isNewValue: boolean
}

/** An instance's credentials for the key-value store. */
export interface Pass {
  readonly token: string
  readonly env: Readonly<Record<string, string>>
  readonly watches: Executor.Watches
  /** Call it once the instance's code has stopped. */
  readonly onUnloaded: () => void
  /** Call it once. */
  readonly revoke: () => void
}

export interface Options {
  readonly clock: Clock.Clock
  readonly values: ValueFeed
  readonly unsealer: Unsealer
  readonly kv: { issue(manifest: Link.Version): Promise<Pass> }
  readonly masks: LogMasks | undefined
  /** Replaces the instances of the versions that use a changed secret. */
  readonly onChange: (change: Change, isUser: (manifest: Link.Version) => boolean) => void
}

const referencesOf = ({ options }: Link.Version) => Object.entries(options?.secrets ?? {})

/** A function keeps its own variable with the name of the client's, because a deployed one may depend on it. */
const toVariables = ({ env }: Link.Version, secrets: Environment, pass: Pass | undefined): Environment => {
  const own = secrets[KvNames.clientVariable] ?? env[KvNames.clientVariable]
  return { ...secrets, ...pass?.env, ...own !== undefined && { [KvNames.clientVariable]: own } }
}

export class SecretInjector {
  readonly #options: Options
  /** Maps catalog record names to secret names. */
  readonly #names = new Map<string, string>()
  /** Encrypted values by secret name. They are decrypted only when needed. */
  readonly #secrets = new Map<string, Secret>()
  readonly #watchers = new Set<() => unknown>()

  constructor(options: Options) {
    this.#options = options
    options.values.subscribe<Secret>("secret", (id, secret) => {
      const name = secret?.name ?? this.#names.get(id)
      if (secret === undefined) this.#names.delete(id)
      else this.#names.set(id, secret.name)
      if (name !== undefined) this.#update(name, secret)
    })
  }

  /** Calls `start` with the version's secrets and key-value credentials, and the values to mask. Starts over if a secret
   * changes before the instance is ready. `onChange` is called if a value changes after that. */
  async start<A extends Executor.Instance | Executor.Task>(
    manifest: Link.Version,
    start: (variables: Environment, masked: ReadonlyArray<string>) => Promise<A>,
    onChange?: () => void
  ): Promise<A> {
    while (true) {
      const secrets = await this.#resolve(manifest)
      const isCurrent = () => referencesOf(manifest).every(([variable, name]) => this.#read(name) === secrets[variable])
      const pass = manifest.options?.kv && await this.#options.kv.issue(manifest)
      const masked = Object.values(secrets).concat(pass?.token ?? [])
      const unmask = this.#options.masks?.add(manifest.name, masked, manifest.options?.group)
      const unmaskMs = manifest.limits.timeoutMs + lateOutputMs
      // An instance that has thrown an uncaught exception counts as exited while it finishes its calls.
      const release = (): void => {
        for (const end of [pass?.revoke, unmask]) if (end) this.#options.clock.setTimer(unmaskMs, end, { ref: false })
      }
      try {
        const instance = await start(toVariables(manifest, secrets, pass), masked)
        if ("call" in instance) {
          instance.watches = pass?.watches
          void (instance.unloaded ?? instance.exited).then(pass?.onUnloaded)
        }
        void instance.exited.then(release)
        if (!isCurrent()) {
          void instance.stop("a secret changed")
          continue
        }
        if (onChange === undefined) return instance
        const watcher = () => isCurrent() || onChange()
        this.#watchers.add(watcher)
        void instance.exited.then(() => this.#watchers.delete(watcher))
        return instance
      } catch (error) {
        release()
        if (isCurrent()) throw error
      }
    }
  }

  /** Masks a version's secrets, whether or not it has an instance on this node. */
  mask(manifest: Link.Version, text: string): string {
    const values = referencesOf(manifest).flatMap(([, name]) => this.#read(name) ?? [])
    const masked = this.#options.masks?.text(manifest.name, text) ?? text
    return Mask.apply(masked, values.flatMap(Mask.formsOf), Mask.decodeEscapes(masked))
  }

  #read(name: string): string | undefined {
    const sealed = this.#secrets.get(name)?.sealed
    return sealed === undefined ? undefined : this.#options.unsealer.open(sealed)
  }

  #update(name: string, secret: Secret | undefined): void {
    const before = this.#read(name)
    // A node that has missed an immediate rotation must not apply the gradual one after it gradually.
    const isGradual = secret?.immediateAt !== undefined && secret.immediateAt === this.#secrets.get(name)?.immediateAt
    if (secret === undefined) this.#secrets.delete(name)
    else this.#secrets.set(name, secret)
    const isNewValue = before !== this.#read(name)
    if (isGradual && !isNewValue) return
    for (const watcher of this.#watchers) watcher()
    const isUser = (manifest: Link.Version) => referencesOf(manifest).some(([, used]) => used === name)
    this.#options.onChange({ isGradual, isNewValue }, isUser)
  }

  async #resolve(manifest: Link.Version): Promise<Environment> {
    for (let waited = 0;; waited += pollMs) {
      const secrets: Record<string, string> = {}
      let missing: string | undefined
      for (const [variable, name] of referencesOf(manifest)) {
        const value = this.#read(name)
        if (value === undefined) missing ??= name
        else secrets[variable] = value
      }
      if (missing === undefined) return secrets
      if (waited >= arrivalMs) throw this.#explain(missing)
      await Clock.sleep(this.#options.clock, pollMs)
    }
  }

  #explain(name: string): Executor.StartError {
    const problem = this.#secrets.has(name) ? "cannot be decrypted with this node's keys" : "is not set"
    const message = `the secret ${name} ${problem}: run \`shoal secret set ${name}\``
    return new Executor.StartError({ reason: "missing-secret", message })
  }
}
