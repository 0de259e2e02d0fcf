/**
 * Replaces uvu in the test bundles, and reports what uvu ignores: the error of a `before` or `after.each` hook with that
 * of the current test, and tests that never run because no `.run()` follows their declaration.
 */
import * as uvu from 'uvu'

export { exec } from 'uvu'

/** For each suite, the titles of the tests that were declared since its last `.run()`. */
const unscheduledBySuite: string[][] = []

/** Returns those titles, and forgets them. */
export function takeUnscheduled(): string[] {
  return unscheduledBySuite.flatMap((unscheduled) => unscheduled.splice(0))
}

process.on('beforeExit', () => {
  const titles = takeUnscheduled()
  for (const title of titles) console.error(`\n"${title}" never ran: declare it before its suite's .run()`)
  if (titles.length > 0) process.exitCode = 1
})

export function suite<T>(name = '', context?: T): uvu.Test<T> {
  const real = uvu.suite<T>(name, context)
  let testError: unknown
  const remembering =
    (handler: uvu.Callback<T>): uvu.Callback<T> =>
    async (state) => {
      testError = undefined
      try {
        await handler(state)
      } catch (error) {
        testError = error
        throw error
      }
    }
  const printing = (kind: string, register: (hook: uvu.Callback<T>) => void) => (hook: uvu.Callback<T>) =>
    register(async (state) => {
      try {
        await hook(state)
      } catch (error) {
        if (testError !== undefined) console.error(`\n"${state.__test__}" failed:`, testError)
        console.error(`\nthe ${kind} hook of "${state.__test__ || name}" failed:`, error)
        throw error
      }
    })
  const unscheduled: string[] = []
  unscheduledBySuite.push(unscheduled)
  const declareTest = (title: string, handler: uvu.Callback<T>): void => {
    unscheduled.push(title)
    real(title, remembering(handler))
  }
  return Object.assign(declareTest, real, {
    run: (): void => {
      unscheduled.length = 0
      real.run()
    },
    before: Object.assign(printing('before', real.before), { each: real.before.each }),
    after: Object.assign((hook: uvu.Callback<T>) => real.after(hook), {
      each: printing('after.each', real.after.each),
    }),
  })
}

export const test = suite()
