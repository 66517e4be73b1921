// The heading of the pages for users, ACLs and quotas.

import { heading } from "../heading.js";

export const accessHeading = (page) =>
  heading(
    {
      title: "Access",
      tabs: [
        ["Users", ["access"]],
        ["ACLs", ["access", "rights"]],
        ["Quotas", ["access", "quotas"]],
      ],
    },
    page,
  );
