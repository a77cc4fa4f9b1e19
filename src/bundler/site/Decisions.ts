/** The reasons why a file of a site is withheld or published, and the list that would make the result explicit. */
import * as Publication from "../../contract/Publication.ts"

/** A `guess` can be wrong about a file that visitors load, so it never removes one from a live site by itself. */
const rules = {
  private: { basis: "declared", text: `a rule under "private" matches it` },
  unlisted: { basis: "declared", text: `"public" does not list it` },
  protected: { basis: "declared", text: "a blocked route or an unsupported rule protects it" },
  credentials: { basis: "evident", text: "it may contain credentials" },
  tool: { basis: "evident", text: "it configures a tool" },
  server: { basis: "evident", text: "it is server code" },
  copy: { basis: "evident", text: "it is a copy of" },
  imported: { basis: "guess", text: "a handler imports it" },
  used: { basis: "guess", text: "it is named in" },
  companion: { basis: "guess", text: "it is next to" },
  sample: { basis: "evident", text: "a page may load it, although it looks like server code" },
  loaded: { basis: "evident", text: "a page may load it, although it is named in" }
} as const

export interface Decision {
  /** Relative to the published directory. */
  readonly path: string
  /** Every rule but `sample` and `loaded` withholds the file. */
  readonly rule: keyof typeof rules
  /** The file that led to the decision. */
  readonly because?: string
}

export const withholds = ({ rule }: Decision): boolean => rule !== "loaded" && rule !== "sample"

export const describe = (decision: Decision): string => {
  const reason = [rules[decision.rule].text, decision.because ?? []].flat().join(" ")
  return `${decision.path} is ${withholds(decision) ? "withheld" : "public"}: ${reason}`
}

export const toRecord = (
  decisions: ReadonlyArray<Decision>,
  base: string
): Pick<Publication.Publication, "base" | "guessed"> => {
  const guessed = decisions.filter(({ rule }) => rules[rule].basis === "guess").map(({ path }) => path)
  return guessed.length === 0 ? {} : { base, guessed }
}

export interface Explanation {
  readonly decisions?: ReadonlyArray<Decision>
  /** The value of `public` that gives the same files. Absent if the lists decide everything already. */
  readonly explicit?: ReadonlyArray<string>
}

/** `base` is the prefix of each path in `function.json`. */
export const explain = (
  published: ReadonlyArray<string>,
  decisions: ReadonlyArray<Decision>,
  base: string
): Explanation => {
  if (decisions.length === 0) return {}
  if (decisions.every(({ rule }) => rules[rule].basis === "declared")) return { decisions }

  // Only an exact path overrides the inference, so a directory with any decision is spelled out.
  const mixed = new Set(decisions.flatMap(({ path }) => Publication.ancestorsOf(path)))
  const entries = published.map((path) => {
    const top = Publication.ancestorsOf(path).find((each) => !mixed.has(each)) ?? path
    const isLiteral = top === path || /[*?[\]{}()!+@\\]/.test(base + top) || path.includes("/.", top.length)
    return isLiteral ? base + path : `${base}${top}/**`
  })
  return { decisions, explicit: [...new Set(entries)].sort() }
}
