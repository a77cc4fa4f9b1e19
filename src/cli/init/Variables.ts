/** The variables of a translation. On most platforms each function has its own, but routes share theirs. */
import { is } from "effect/Schema"
import * as Manifest from "../../contract/Manifest.ts"
import * as Secrets from "../../contract/options/Secrets.ts"
import type { Note } from "./Notes.ts"

const isEnvironment = is(Manifest.Environment)

/** One of the platform's functions. */
export interface Owner {
  readonly name: string
  readonly file: string
}

interface Declaration {
  readonly source: string
  /** Undefined if the value comes from outside the project. */
  readonly value: string | undefined
  /** Undefined if every function has the variable. */
  readonly owner: Owner | undefined
}

export class Variables {
  readonly #declarations = new Map<string, Array<Declaration>>()
  readonly #rejected: Array<Note> = []
  /** The functions that have a route. */
  readonly owners = new Set<Owner>()
  /** The names that a note already covers, such as bindings. */
  readonly explained = new Set<string>()

  add(source: string, name: string, value: string | undefined, owner?: Owner): void {
    if (isEnvironment({ [name]: value ?? "" }) && Secrets.isName(name)) {
      this.#declarations.set(name, [...this.#declarations.get(name) ?? [], { source, value, owner }])
    } else {
      const message = `the variable ${name} is left out, because its name or size is not supported`
      this.#rejected.push({ level: "broken", source, message })
    }
  }

  has(name: string): boolean {
    return this.#declarations.has(name)
  }

  /** The values that some function sees. A shared one does not count if every function overrides it. */
  #valuesOf(all: ReadonlyArray<Declaration>): ReadonlySet<string | undefined> {
    const isOverridden = this.owners.size > 0 && this.#lacking(all).length === 0
    return new Set(all.filter(({ owner }) => owner !== undefined || !isOverridden).map(({ value }) => value))
  }

  #lacking(all: ReadonlyArray<Declaration>): ReadonlyArray<Owner> {
    return [...this.owners].filter((each) => !all.some(({ owner }) => owner === each))
  }

  get env(): Record<string, string> {
    return Object.fromEntries(
      [...this.#declarations].flatMap(([name, all]) => {
        const [value, ...others] = [...this.#valuesOf(all)]
        return value === undefined || others.length > 0 ? [] : [[name, value]]
      })
    )
  }

  /** A variable without one known value becomes a secret, so that the function cannot run without it. */
  get secrets(): ReadonlyArray<string> {
    const { env } = this
    return [...this.#declarations.keys()].filter((name) => !Object.hasOwn(env, name))
  }

  /** `suffix` is added to the names of secrets. `reads` tells whether a function's code mentions a variable. */
  notes(suffix: string, reads: (owner: Owner, name: string) => boolean): ReadonlyArray<Note> {
    const notes = [...this.#rejected]
    const unknown = new Map<string, Array<string>>()
    for (const [name, all] of this.#declarations) {
      const values = this.#valuesOf(all)
      const source = (all.find(({ value }) => value === undefined) ?? all.at(-1))?.source ?? ""
      const remedy = `Set it with \`shoal secret set ${name}${suffix}\`, or move it to "env"`
      if (values.size > 1) {
        const message = `${name} differs between functions, which now share their variables. ${remedy}`
        notes.push({ level: "broken", source, message })
      } else if (values.has(undefined)) unknown.set(source, [...unknown.get(source) ?? [], name])
      const others = all.some(({ owner }) => owner === undefined) ? [] : this.#lacking(all)
      const readers = others.filter((owner) => reads(owner, name)).map((owner) => owner.name)
      if (readers.length > 0) {
        const message = `${name} now also reaches ${readers.join(", ")}, whose code reads it. ` +
          "Deploy those separately, or give each its own variable"
        notes.push({ level: "broken", source, message })
      } else if (others.length > 0) {
        notes.push({
          level: "changed",
          source: name,
          message: "now reaches every route, although the others do not seem to read it"
        })
      }
    }
    for (const [source, names] of unknown) {
      const listed = names.join(", ")
      const origin = "another file, a service or your shell"
      const message = names.length === 1
        ? `${listed} comes from ${origin}, so its value is not copied. ` +
          `Set it with \`shoal secret set ${listed}${suffix}\``
        : `${listed} come from ${origin}, so their values are not copied. ` +
          `Set each with \`shoal secret set NAME${suffix}\``
      notes.push({
        level: "todo",
        source,
        message: `${message}, or move it to "env" if it is empty or not confidential`
      })
    }
    return notes
  }
}
