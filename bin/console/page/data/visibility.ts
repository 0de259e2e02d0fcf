/** Lets hidden tabs stop putting load on the API server. */

const HIDDEN_TIMEOUT_MS = 300_000

/**
 * Calls `leave` after the tab has been hidden for five minutes, and `comeBack` when it is shown. Returns a cleanup
 * function.
 */
export function onTabHidden(leave: () => void, comeBack: () => void): () => void {
  let leaving: ReturnType<typeof setTimeout> | undefined
  const look = (): void => {
    clearTimeout(leaving)
    if (document.hidden) leaving = setTimeout(leave, HIDDEN_TIMEOUT_MS)
    else comeBack()
  }
  addEventListener('visibilitychange', look)
  return () => {
    clearTimeout(leaving)
    removeEventListener('visibilitychange', look)
  }
}
