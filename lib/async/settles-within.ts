/** Waits for work that cannot be canceled, such as a call to a hung disk. Never rejects; the work continues. */
export function settlesWithin(work: Promise<unknown>, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, timeoutMs, false)
    const onSettled = (): void => {
      clearTimeout(timer)
      resolve(true)
    }
    work.then(onSettled, onSettled)
  })
}
