/** The command lines of the user who owns the Compose project. Pure. */

export const TENANT_KUBECONFIG = 'tenant.kubeconfig'
const PREFIX = `KUBECONFIG=${TENANT_KUBECONFIG} `

export function asTenant(command: string): string {
  return PREFIX + command
}

/** A remedy must work for the user whose command has printed it. */
export function asUserOf(command: string, remedy: string): string {
  return command.startsWith(PREFIX) ? asTenant(remedy) : remedy
}
