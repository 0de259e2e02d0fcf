/** The admission plugins, in the order in which they run. */
import type { Logger } from 'pino'
import { startMigration } from '../migrations/migration.ts'
import type { Registry } from '../registry/registry.ts'
import { MARK_LABELED_NAMESPACES, podSecurity } from './pod-security/index.ts'
import { runtimeClass } from './runtime-class.ts'
import { TEMPLATE_DEFAULTS } from './template-defaults.ts'

/** Installs the plugins. `ended` resolves when their migrations are complete or `signal` has aborted. */
export async function startAdmission(
  registry: Registry,
  log: Logger,
  signal: AbortSignal,
): Promise<{ readonly ended: Promise<void> }> {
  const marking = await startMigration(registry, MARK_LABELED_NAMESPACES, log, signal)
  registry.plugins = [TEMPLATE_DEFAULTS, runtimeClass(registry), podSecurity(registry, marking)]
  return { ended: marking.ended }
}
