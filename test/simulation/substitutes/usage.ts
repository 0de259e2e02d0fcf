/** The modeled machines measure no usage, so the server collects none. */
export async function runCollector(): Promise<void> {}
