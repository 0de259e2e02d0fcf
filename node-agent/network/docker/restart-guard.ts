/** Keeps the agent from restarting Docker between the calls of an image transfer, when Docker itself appears idle. */

export interface RestartGuard {
  /** Runs a task that a restart would break, after any reconfiguration that has already begun. */
  use<T>(task: () => Promise<T>): Promise<T>
  /** Runs a task that may restart Docker if it is not in use. Calls must not overlap. */
  reconfigure<T>(task: () => Promise<T>): Promise<T>
  isInUse(): boolean
}

export function createRestartGuard(): RestartGuard {
  let userCount = 0
  let reconfiguration: Promise<unknown> = Promise.resolve()
  return {
    async use(task) {
      await reconfiguration
      userCount++
      try {
        return await task()
      } finally {
        userCount--
      }
    },
    reconfigure(task) {
      const result = task()
      reconfiguration = Promise.allSettled([result])
      return result
    },
    isInUse: () => userCount > 0,
  }
}
