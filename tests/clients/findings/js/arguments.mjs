// What the programs take from their command line and environment.
export const isWrong = process.argv[2] === "wrong";
export const urls = process.env.ETCD_ENDPOINTS.split(",");
