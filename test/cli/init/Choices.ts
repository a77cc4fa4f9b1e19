/** Seeded choices for generated projects. */
export const make = (seed: number) => {
  let state = seed * 7919
  const below = (count: number): number => (state = state * 48_271 % 2_147_483_647) % count
  const pick = (items: ReadonlyArray<string>): string => items[below(items.length)] ?? ""
  return { pick, several: (most: number, make: () => string) => Array.from({ length: 1 + below(most) }, make) }
}
