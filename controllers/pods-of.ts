/** Re-exports for modules that do not yet import from pod-state.ts and owner-references.ts. */
export { controllerKind as makerOf, controllerUid } from './owner-references.ts'
export { isActive, isReady, isTerminal as isOver } from './pod-state.ts'
