/** What other commands need of loaded images. */
export { fleetArchitectures } from './fleet.ts'
export { openProjectStore } from './project-store.ts'
