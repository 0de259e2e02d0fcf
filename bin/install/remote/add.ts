/** `flotilla machine add`: joins hosts to a fleet. If there is none, creates one without the secure defaults. */
import type { CommandContext } from '../../cli/client/session.ts'
import type { Io } from '../../cli/terminal/io.ts'
import {
  DRY_RUN_RESULT,
  type NewFleet,
  openLoginContext,
  readSetupInputs,
  type SetupContext,
  type SetupOptions,
} from './context.ts'
import { parseHostSpecs } from './host-spec.ts'
import { resolveSettings } from './settings.ts'
import { setUpHosts } from './setup.ts'
import { surveyHosts } from './survey.ts'

export interface AddOptions extends SetupOptions {
  readonly server?: true
}

export async function addMachines(
  args: readonly string[],
  options: AddOptions,
  command: CommandContext,
  io: Io,
): Promise<void> {
  const specs = parseHostSpecs(args)
  const serverCount = options.server ? specs.length : 0
  const newFleet: NewFleet = { backend: 'vxlan', serviceCidr: options.serviceCidr }
  const inputs = await readSetupInputs(options, command)
  const targets = specs.map(({ target }) => target)
  await using login = await openLoginContext(targets, options, command, io)
  const context: SetupContext = { ...login, ...inputs, specs, serverCount, newFleet }

  const survey = await surveyHosts(context)
  const resolved = await resolveSettings(survey, context)
  if (options.dryRun) return context.print(DRY_RUN_RESULT)
  await setUpHosts(survey, resolved)
  await context.print(`ready: kubeconfig ${context.kubeconfig}`)
}
