/** What other commands need of loaded images. */
export { fleetArchitectures } from './fleet.ts'
export { openProjectStore, type ProjectStore } from './project-store.ts'
