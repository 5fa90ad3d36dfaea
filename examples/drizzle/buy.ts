// buy.ts
import { pay, place } from "./orders.ts";

const id = Number(process.argv[2]);
await place(id, 4999);
await pay(id);
