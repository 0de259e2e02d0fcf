/** `node:timers`, on the virtual clock. */
export function setImmediate(callback: () => void): NodeJS.Immediate {
  return globalThis.setImmediate(callback)
}
