/** The reasons why a file of a site is withheld. */

const reasons = {
  private: `a rule under "private" matches it`,
  unlisted: `"public" does not list it`,
  ignored: "it is ignored by",
  protected: "a blocked route or a rule in _redirects protects it",
  credentials: "it may contain credentials",
  tool: "it configures a tool",
  server: "it is server code",
  imported: "a handler imports it",
  copy: "it is a copy of"
}

export interface Decision {
  /** Relative to the published directory. */
  readonly path: string
  readonly rule: keyof typeof reasons
  /** The file or the tool that led to the decision. */
  readonly because?: string
}

export const describe = ({ because, path, rule }: Decision): string =>
  `${path} is withheld: ${[reasons[rule], because ?? []].flat().join(" ")}`
