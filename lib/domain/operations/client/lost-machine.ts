/** The next step for a command that needs a machine that is not ready. */
export function suggestRecovery(machine: string): string {
  const removal = `an administrator can run "flotilla machine remove ${machine} --force"`
  return `bring ${machine} back; if it is permanently gone, ${removal}`
}
