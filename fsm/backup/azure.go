package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"unicode"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/blockblob"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"
)

// azureBucket is a container of Azure Blob Storage.
type azureBucket struct{ client *container.Client }

// azureAccount is the location of a container and its credentials. The fields come from the AZURE_STORAGE_ environment
// variables and the URL's parameters.
type azureAccount struct {
	name, key, sasToken, connection string
	domain, protocol                string
	cdn, emulator                   bool
}

// azureDomains are the only domains that may receive this machine's credentials. Anyone who may take a backup chooses
// the URL, so it isn't trusted.
var azureDomains = map[string]bool{
	"blob.core.windows.net":       true,
	"blob.core.usgovcloudapi.net": true,
	"blob.core.chinacloudapi.cn":  true,
	"blob.core.cloudapi.de":       true,
}

func openAzure(_ context.Context, name string, query url.Values) (bucket, error) {
	a := azureAccount{
		name:       os.Getenv("AZURE_STORAGE_ACCOUNT"),
		key:        os.Getenv("AZURE_STORAGE_KEY"),
		sasToken:   os.Getenv("AZURE_STORAGE_SAS_TOKEN"),
		connection: cmp.Or(os.Getenv("AZURE_STORAGE_CONNECTION_STRING"), os.Getenv("AZURE_STORAGEBLOB_CONNECTIONSTRING")),
		domain:     cmp.Or(take(query, "domain"), os.Getenv("AZURE_STORAGE_DOMAIN"), "blob.core.windows.net"),
		protocol:   strings.ToLower(cmp.Or(take(query, "protocol"), os.Getenv("AZURE_STORAGE_PROTOCOL"), "https")),
	}
	for variable, value := range map[string]*bool{"IS_CDN cdn": &a.cdn, "IS_LOCAL_EMULATOR localemu": &a.emulator} {
		variable, parameter, _ := strings.Cut(variable, " ")
		var err error
		setting := cmp.Or(take(query, parameter), os.Getenv("AZURE_STORAGE_"+variable), "false")
		if *value, err = strconv.ParseBool(setting); err != nil {
			return nil, fmt.Errorf("%s must be true or false", parameter)
		}
	}
	account := cmp.Or(take(query, "storage_account"), a.name)
	if !azureDomains[strings.ToLower(a.domain)] && !a.emulator {
		return nil, fmt.Errorf("domain is %q, which isn't one of Azure's", a.domain)
	}
	if strings.ContainsFunc(account, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) }) {
		return nil, fmt.Errorf("%q can't be the name of a storage account", account)
	}
	for parameter := range query {
		return nil, fmt.Errorf("unknown parameter %q", parameter)
	}
	client, err := a.open(account, name)
	if err != nil {
		return nil, err
	}
	return azureBucket{client}, nil
}

// open uses the first credentials that are set: shared key, SAS token, connection string, or the identity of the
// machine or user.
func (a azureAccount) open(account, name string) (*container.Client, error) {
	if a.connection != "" && (a.name == "" || a.key == "") && a.sasToken == "" {
		return container.NewClientFromConnectionString(a.connection, name, nil)
	}
	if account == "" {
		return nil, errors.New("set AZURE_STORAGE_ACCOUNT to the name of the storage account")
	}
	location := url.URL{
		Scheme: a.protocol, Host: account + "." + a.domain, Path: name, RawQuery: strings.TrimPrefix(a.sasToken, "?"),
	}
	switch {
	case a.emulator:
		location.Host, location.Path = a.domain, account+"/"+name
	case a.cdn:
		location.Host = a.domain
	}
	if (a.protocol != "https" || a.emulator) && !isLoopback(location.Hostname()) {
		return nil, errors.New("http, and localemu, are only for an emulator on this machine")
	}
	switch {
	case a.name != "" && a.key != "":
		credential, err := container.NewSharedKeyCredential(a.name, a.key)
		if err != nil {
			return nil, err
		}
		return container.NewClientWithSharedKeyCredential(location.String(), credential, nil)
	case a.sasToken != "":
		return container.NewClientWithNoCredential(location.String(), nil)
	}
	credential, err := azidentity.NewDefaultAzureCredential(nil)
	if err != nil {
		return nil, err
	}
	return container.NewClient(location.String(), credential, nil)
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || ip != nil && ip.IsLoopback()
}

func (b azureBucket) list(ctx context.Context, prefix string) ([]object, error) {
	var all []object
	for pages := b.client.NewListBlobsFlatPager(&container.ListBlobsFlatOptions{Prefix: &prefix}); pages.More(); {
		page, err := pages.NextPage(ctx)
		if err != nil {
			return nil, err
		}
		for _, o := range page.Segment.BlobItems {
			all = append(all, object{key: *o.Name, size: *o.Properties.ContentLength, modified: *o.Properties.LastModified})
		}
	}
	return all, nil
}

// open returns a reader that resumes at its offset after an error.
func (b azureBucket) open(ctx context.Context, key string) (io.ReadCloser, error) {
	got, err := b.client.NewBlobClient(key).DownloadStream(ctx, nil)
	if azureNotFound(err) {
		return nil, fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	}
	if err != nil {
		return nil, err
	}
	return got.NewRetryReader(ctx, nil), nil
}

// azureNotFound reports whether an error means that the object doesn't exist.
func azureNotFound(err error) bool {
	response := (*azcore.ResponseError)(nil)
	return errors.As(err, &response) && response.StatusCode == http.StatusNotFound
}

func (b azureBucket) put(ctx context.Context, key string, r io.Reader) error {
	content := contentType
	_, err := b.client.NewBlockBlobClient(key).UploadStream(ctx, r, &blockblob.UploadStreamOptions{
		BlockSize:   8 << 20, // at 50,000 blocks, enough for 400 GB
		Concurrency: 2,
		HTTPHeaders: &blob.HTTPHeaders{BlobContentType: &content},
	})
	return err
}

func (b azureBucket) remove(ctx context.Context, key string) error {
	if _, err := b.client.NewBlobClient(key).Delete(ctx, nil); !azureNotFound(err) {
		return err
	}
	return nil
}

// uploads returns none, because Azure removes unfinished uploads itself.
func (b azureBucket) uploads(context.Context, string) ([]upload, error) { return nil, nil }

func (b azureBucket) abort(context.Context, upload) error { return nil }
