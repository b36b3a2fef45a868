package arch

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const manualIndex = "docs/README.md"

var (
	// linkTarget matches the end of "[text](target)", and the definition "[label]: target".
	linkTarget  = regexp.MustCompile(`(?m)\]\(([^)\s]+)[^)]*\)|^\[[^\]^]+\]: +(\S+)`)
	urlScheme   = regexp.MustCompile(`^[a-z]+:`)
	heading     = regexp.MustCompile(`(?m)^#{1,6} +(.+)$`)
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// readPages returns the text of each Markdown file, by its path from the root.
func readPages(t *testing.T) map[string]string { return readFiles(t, ".md") }

// readFiles returns the text of each file whose name has the suffix, by its path from the root. It skips hidden folders and build output.
func readFiles(t *testing.T, suffix string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}

		isIgnored := name == "bin" || name == "dist" || strings.HasPrefix(entry.Name(), ".")
		if entry.IsDir() && isIgnored {
			return fs.SkipDir
		}
		if strings.HasSuffix(name, suffix) {
			files[name] = read(t, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// isManualPage reports whether a page belongs in the manual's index. Decisions have an index of their own.
func isManualPage(name string) bool {
	return strings.HasPrefix(name, "docs/") && !strings.HasPrefix(name, "docs/adr/0") && name != manualIndex
}

type pageLink struct {
	file   string // path from the repository root
	anchor string // without "#"; may be empty
}

// findLinks returns the relative links and images of a page, except those in code.
func findLinks(name, text string) (links []pageLink) {
	prose := quoted.ReplaceAllString(fence.ReplaceAllString(text, ""), "code")
	for _, match := range linkTarget.FindAllStringSubmatch(prose, -1) {
		target := match[1] + match[2]
		if urlScheme.MatchString(target) {
			continue
		}

		file, anchor, _ := strings.Cut(target, "#")
		if file == "" {
			file = path.Base(name)
		}
		links = append(links, pageLink{file: path.Join(path.Dir(name), file), anchor: anchor})
	}
	return links
}

// findAnchors returns the anchors that GitHub gives to the headings of a page.
func findAnchors(text string) (anchors []string) {
	for _, match := range heading.FindAllStringSubmatch(fence.ReplaceAllString(text, ""), -1) {
		title := strings.ToLower(linkTarget.ReplaceAllString(match[1], ""))
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(title, ""), " ", "-")

		anchor := base
		for repeat := 1; slices.Contains(anchors, anchor); repeat++ {
			anchor = fmt.Sprintf("%s-%d", base, repeat)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}

func judgeLinks(tree fs.FS, pages map[string]string) (findings []string) {
	for name, text := range pages {
		for _, link := range findLinks(name, text) {
			if _, err := fs.Stat(tree, link.file); err != nil {
				findings = append(findings, fmt.Sprintf("%s links to %s, which does not exist", name, link.file))
			} else if link.anchor != "" && !slices.Contains(findAnchors(pages[link.file]), link.anchor) {
				findings = append(findings, fmt.Sprintf("%s links to %s, which has no heading #%s", name, link.file, link.anchor))
			}
		}
	}
	return findings
}

func judgeIndex(pages map[string]string) (findings []string) {
	listed := findLinks(manualIndex, pages[manualIndex])
	for name := range pages {
		if !isManualPage(name) {
			continue
		}
		if !slices.Contains(listed, pageLink{file: name}) {
			findings = append(findings, name+" is not in "+manualIndex+": add a link there")
		}

		stem := strings.TrimSuffix(name, "README.md")
		if stem != strings.ToLower(stem) {
			findings = append(findings, name+" needs a name in lower case")
		}
	}
	return findings
}

func TestLinks_Resolve(t *testing.T) {
	report(t, judgeLinks(os.DirFS(root), readPages(t)))
}

func TestIndex_ListsEveryPage(t *testing.T) {
	report(t, judgeIndex(readPages(t)))
}

func TestManual_RulesFindViolations(t *testing.T) {
	pages := map[string]string{
		manualIndex: "[a](guides/a.md) [a](guides/a.md#use---join-1) [a](guides/a.md#comment) ![b](gone.png) `f[T](x)` [c](https://example.com)",

		"docs/guides/a.md": "# Use `--join`\n## Use `--join`\n```sh\n# comment\n```\n[up](../README.md) [top](#use---join)\n[label]: lost.md",
		"docs/guides/B.md": "",
	}
	tree := fstest.MapFS{}
	for name := range pages {
		tree[name] = &fstest.MapFile{}
	}

	want(t, judgeLinks(tree, pages), "docs/gone.png", "no heading #comment", "docs/guides/lost.md")
	want(t, judgeIndex(pages), "B.md is not in", "B.md needs a name in lower case")
}
