/** The oldest release of each supported Node.js major, oldest first. Node.js 23 is unsupported, as the launcher says. */
export const versions: ReadonlyArray<string> = ["22.19.0", "24.0.0", "25.0.0", "26.0.0"]
