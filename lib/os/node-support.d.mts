/** Completes a sentence about a version such as `20.19.2`. Undefined if it is a maintained LTS release. */
export function findSupportProblem(version: string, now: Date): string | undefined
