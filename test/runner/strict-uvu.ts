/**
 * Replaces uvu in the test bundles. When a `before` or `after.each` hook throws, uvu abandons the suite and discards
 * both that error and the error of the current test. This wrapper prints them.
 */
import * as uvu from 'uvu'

export { exec } from 'uvu'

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
  return Object.assign((title: string, handler: uvu.Callback<T>) => real(title, remembering(handler)), real, {
    before: Object.assign(printing('before', real.before), { each: real.before.each }),
    after: Object.assign((hook: uvu.Callback<T>) => real.after(hook), {
      each: printing('after.each', real.after.each),
    }),
  })
}

export const test = suite()
