/** Lets hidden tabs stop putting load on the API server. */

const HIDDEN_TIMEOUT_MS = 300_000

/**
 * Calls `leave` after the tab has been hidden for five minutes, and `onVisible` when it is shown. Returns a cleanup
 * function.
 */
export function onTabHidden(leave: () => void, onVisible: () => void): () => void {
  let leaving: ReturnType<typeof setTimeout> | undefined
  const onVisibilityChange = (): void => {
    clearTimeout(leaving)
    if (document.hidden) leaving = setTimeout(leave, HIDDEN_TIMEOUT_MS)
    else onVisible()
  }
  addEventListener('visibilitychange', onVisibilityChange)
  return () => {
    clearTimeout(leaving)
    removeEventListener('visibilitychange', onVisibilityChange)
  }
}
