/** The product's module variables that a killed process leaves filled. `bundle.ts` registers them. */
export const moduleState: { clear(): void }[] = []
