/** Finds the objects for which a program, such as nft, rejects a whole transaction. */

/** A dry run with only these items. Resolves with the program's error message, if there is one. */
type Check<T> = (items: readonly T[]) => Promise<string | undefined>

/** Resolves with the error of each rejected item. It blames none if the program also fails without any item. */
export async function findRejected<T>(items: readonly T[], check: Check<T>): Promise<Map<T, string>> {
  const rejected = new Map<T, string>()
  const bisect = async (suspects: readonly T[]): Promise<void> => {
    const error = await check(suspects)
    if (error === undefined) return
    if (suspects.length === 1) return void rejected.set(suspects[0] as T, error)
    const middle = Math.floor(suspects.length / 2)
    await bisect(suspects.slice(0, middle))
    await bisect(suspects.slice(middle))
  }
  if (items.length > 0 && (await check([])) === undefined) await bisect(items)
  return rejected
}
