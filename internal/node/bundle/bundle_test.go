package bundle

import (
	"strings"
	"testing"
	"testing/fstest"
)

func link(library string) (string, error) {
	files := fstest.MapFS{
		"app.js":     {Data: []byte("import {\n  a as b,\n} from \"./library.js\";\nimport { $ } from \"./library.js\";\n$(b);")},
		"library.js": {Data: []byte(library)},
	}
	return Link("app.js", files.ReadFile)
}

func TestLink_AddsEachModuleOnce(t *testing.T) {
	const want = `const bundledModules = {};
bundledModules["library.js"] = await (async () => {
const a = 1;
async function $() {}
return { a, $ };
})();
bundledModules["app.js"] = await (async () => {
const {
  a: b,
} = bundledModules["library.js"];
const { $ } = bundledModules["library.js"];
$(b);
return {  };
})();
`
	if got, err := link("export const a = 1;\r\nexport async function $() {}"); got != want {
		t.Errorf("Link = %s, %v; want %s", got, err, want)
	}
}

func TestLink_RejectsUnsupportedModules(t *testing.T) {
	for library, want := range map[string]string{
		`export let a = 1;`:              "cannot be bundled",
		`export default 1;`:              "cannot be bundled",
		`import * as a from "./a.js";`:   "cannot be bundled",
		`await import("./late.js");`:     "cannot be bundled",
		`const a = "</SCRIPT>";`:         "cannot be bundled",
		`import { a } from "./app.js";`:  "import cycle",
		`import { a } from "./none.js";`: "does not exist",
	} {
		if _, err := link(library); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Link with %s = %v, want %q", library, err, want)
		}
	}
}
