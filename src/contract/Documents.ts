/** Names the files at a workspace's root that a member's version has only if it may read them. PURE. */

export const directory = ".github"
export const files = ["README.md", "CHANGELOG.md", "CONTRIBUTING.md"] as const

/** Accepts any case, with or without the extension. */
export const isFile = (name: string): boolean =>
  files.some((file) => [name, `${name}.md`].some((each) => each.toLowerCase() === file.toLowerCase()))
