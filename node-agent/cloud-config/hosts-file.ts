/** The content of /etc/hosts. CoreOS resolves `localhost` without this file, but Debian does not. Pure. */

export const HOSTS = '/etc/hosts'
const LOCALHOST = '127.0.0.1 localhost\n::1 localhost\n'

export const managedHosts = (hostname: string): string => `${LOCALHOST}127.0.0.1 ${hostname}\n`

export function hasLocalhost(content: Buffer): boolean {
  const lines = content.toString().split('\n')
  return lines.some((line) => line.split('#', 1)[0]?.split(/\s+/).includes('localhost'))
}

export const withLocalhost = (content: Buffer): Buffer =>
  hasLocalhost(content) ? content : Buffer.concat([Buffer.from(LOCALHOST), content])
