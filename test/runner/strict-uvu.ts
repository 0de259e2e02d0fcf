/**
 * Replaces uvu in the test bundles. It prints each error when it occurs, because uvu omits those of hooks, and prints
 * the others only if the suite finishes. It also reports tests that never run because no `.run()` follows them.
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

function printingErrors<T>(handler: uvu.Callback<T>, kind: string): uvu.Callback<T> {
  return async (state) => {
    try {
      await handler(state)
    } catch (error) {
      console.error(`\n${new Date().toISOString()} the ${kind} "${state.__test__ || state.__suite__}" failed:`, error)
      throw error
    }
  }
}

export function suite<T>(name = '', context?: T): uvu.Test<T> {
  const real = uvu.suite<T>(name, context)
  const printing = (kind: string, register: (hook: uvu.Callback<T>) => void) => (hook: uvu.Callback<T>) =>
    register(printingErrors(hook, `${kind} hook of`))
  const unscheduled: string[] = []
  unscheduledBySuite.push(unscheduled)
  const declareTest = (title: string, handler: uvu.Callback<T>): void => {
    unscheduled.push(title)
    real(title, printingErrors(handler, 'test'))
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
