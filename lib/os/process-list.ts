/** Redacts secrets from this process's command line as shown by `ps`. */
export function hideInProcessList(secrets: readonly string[]): void {
  if (secrets.length === 0) return
  const command = [process.argv0, ...process.argv.slice(1)].join(' ')
  process.title = secrets.reduce((shown, secret) => shown.replaceAll(secret, '…'), command)
}
