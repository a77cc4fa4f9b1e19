/** The oldest release of each supported Node.js major, oldest first. */
export const versions: ReadonlyArray<string> = ["26.0.0"]
