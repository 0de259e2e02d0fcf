import { existsSync } from 'node:fs'

/** The next step for a program that this host lacks. `packages` are Debian's names, separated by spaces. */
export function installAdvice(packages: string): string {
  if (existsSync('/usr/bin/apt-get')) return `run "apt install ${packages}"`
  return `install this system's equivalent of Debian's ${packages.split(' ').join(', ')}`
}
