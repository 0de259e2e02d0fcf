/** Translates cloud-init's keys into the form that the checks and the plan share with Ignition. Pure. */

import { isTimeZone } from '../../../crds/kind/time-zone.ts'
import { type CheckContext, checkConfig } from '../check.ts'
import type { CloudConfig, LinkStep, Provisioning, Script } from '../schema.ts'
import { translateAccounts } from './accounts.ts'

/** Reports all findings except those about the CoreOS daemons. */
export function translateCloudConfig(
  config: CloudConfig,
  listsDefaultUser: boolean,
  given: CheckContext,
): Provisioning {
  const isAppended = (at: PropertyKey | undefined) => at === (config.users?.length ?? 0)
  const offsetOf: CheckContext['offsetOf'] = (...path) =>
    path[0] === 'users' && isAppended(path[1]) ? given.offsetOf('user', ...path.slice(2)) : given.offsetOf(...path)
  const context = { ...given, offsetOf }
  const { hostname, fqdn, prefer_fqdn_over_hostname: prefersFqdn, preserve_hostname } = config
  const name = (prefersFqdn ? fqdn : undefined) ?? hostname ?? fqdn?.split('.', 1)[0]
  const translated: Provisioning = {
    ...config,
    ...translateAccounts(config, listsDefaultUser, context),
    hostname: preserve_hostname ? undefined : name,
    links: timezoneLink(config, context),
    scripts: [...scriptOf('bootcmd', 'early', config.bootcmd), ...scriptOf('runcmd', 'per-instance', config.runcmd)],
  }
  checkConfig(translated, context)
  return translated
}

function timezoneLink({ timezone }: CloudConfig, { offsetOf, findings, host }: CheckContext): LinkStep[] {
  if (timezone === undefined) return []
  const target = `/usr/share/zoneinfo/${timezone}`
  if (host ? host.entry(target) && !host.hasDirectory(target) : isTimeZone(timezone))
    return [{ do: 'link', path: '/etc/localtime', target, isHard: false }]
  findings.warn(
    offsetOf('timezone'),
    `the time zone ${timezone} is unknown and is ignored: see "timedatectl list-timezones"`,
  )
  return []
}

/** Text is a line of shell, and a list is one command with its arguments. A failed line does not stop the rest. */
function scriptOf(name: string, runs: Script['runs'], commands: CloudConfig['runcmd'] = []): Script[] {
  const render = (form: 'text' | 'source') => {
    const quote = (word: string) => `'${word.replaceAll("'", `'\\''`)}'`
    const lines = commands.map((command) =>
      Array.isArray(command) ? command.map((word) => quote(word[form] ?? '')).join(' ') : command[form],
    )
    return `#!/bin/sh\n${lines.join('\n')}\n`
  }
  return commands.length === 0 ? [] : [{ name, runs, text: render('text'), source: render('source') }]
}
